-- What Redis's Lua 5.1 has and Luau lacks or does differently. Runs once in each new VM, before any script.
--
-- Gets the functions of `natives.rs`, and returns the globals that all scripts share. `server.luau` adds the rest.
--
-- Dialect V1 is this file as it stands, so its results and its count of steps must not change. `v2/` replaces parts.
--
-- A function here calls Luau's own one where it can. This chunk has no line numbers. So an error that is raised for the
-- caller (`error(text, 2)`) has the position of the script, and one that Luau's function raises here has none; it gets
-- that of the script in `server.luau`, unless the script catches it. `natives.explain` gives errors the words of Redis.

local natives = ...

local raw_error, raw_pcall, raw_xpcall = error, pcall, xpcall
local raw_format, raw_gsub, raw_tostring = string.format, string.gsub, tostring
local raw_concat, raw_unpack, raw_find = table.concat, unpack, string.find
local raw_insert, raw_remove, raw_sort = table.insert, table.remove, table.sort
local raw_setmetatable = setmetatable

-- Objects that were shown to the script as text in this run, and their numbers: addresses differ between replicas.
local shown, shown_count = {}, 0

local function begin()
	if shown_count > 0 then
		shown, shown_count = {}, 0
	end
end

local function wrong_type(place, name, expected, value)
	raw_error(raw_format("bad argument #%d to '%s' (%s expected, got %s)", place, name, expected, type(value)), 3)
end

-- Whether keys of this kind are ordered by their addresses.
local function is_object(key)
	local kind = type(key)
	return kind == "table" or kind == "function" or kind == "thread"
end

-- Numbers as text ---------------------------------------------------------------------------------------------------

local function text_of(value)
	local kind = type(value)
	if kind == "string" then
		return value
	elseif kind == "number" then
		-- Luau writes these numbers as Lua 5.1 does, and faster.
		if value % 1 == 0 and value > -1e14 and value < 1e14 then
			return raw_tostring(value)
		end
		return if value ~= value then "-nan" else raw_format("%.14g", value)
	elseif kind == "nil" or kind == "boolean" then
		return raw_tostring(value)
	end
	-- Calls `__tostring` if there is one.
	local text = raw_tostring(value)
	if not string.find(text, "^%a+: 0x%x+$") then
		return text
	elseif not is_object(value) then
		return "userdata: (nil)"
	end
	if shown[value] == nil then
		shown_count += 1
		shown[value] = shown_count
	end
	return raw_format("%s: 0x%08x", kind, shown[value])
end

local function tostring(...)
	local value = ...
	if value == nil and select("#", ...) == 0 then
		raw_error("bad argument #1 to 'tostring' (value expected)", 2)
	end
	return text_of(value)
end

local function concat(list, separator, first, last)
	if type(list) ~= "table" then
		wrong_type(1, "concat", "table", list)
	end
	first, last = first or 1, last or rawlen(list)
	local copy
	for index = first, last do
		local value = rawget(list, index)
		if type(value) == "number" and not (value % 1 == 0 and value > -1e14 and value < 1e14) then
			copy = copy or table.clone(list)
			copy[index] = text_of(value)
		end
	end
	return raw_concat(copy or list, text_of(separator or ""), first, last)
end

-- `%s` takes only strings and numbers, and `%*` does not exist.
local function format(pattern, ...)
	if type(pattern) ~= "string" or not string.find(pattern, "%%[%-+ #0]*%d*%.?%d*[s*]") then
		return raw_format(pattern, ...)
	end
	local values, place = { ... }, 0
	for option in string.gmatch(pattern, "%%[%-+ #0]*%d*%.?%d*(.)") do
		if option == "*" then
			raw_error("invalid option '%*' to 'format'", 2)
		elseif option ~= "%" then
			place += 1
			local value = values[place]
			if option == "s" and type(value) ~= "string" then
				if place > select("#", ...) then
					raw_error(raw_format("bad argument #%d to 'format' (no value)", place + 1), 2)
				elseif type(value) ~= "number" then
					local got = type(value)
					raw_error(raw_format("bad argument #%d to 'format' (string expected, got %s)", place + 1, got), 2)
				end
				values[place] = text_of(value)
			end
		end
	end
	return raw_format(pattern, raw_unpack(values, 1, select("#", ...)))
end

-- Lua 5.1 takes `%-` in a replacement for `-`.
local function gsub(text, pattern, replacement, ...)
	if type(replacement) == "string" and string.find(replacement, "%%[^%d%%]") then
		replacement = raw_gsub(replacement, "%%(.)", function(escaped)
			return if string.find(escaped, "[%d%%]") then nil else escaped
		end)
	end
	return raw_gsub(text, pattern, replacement, ...)
end

-- Tables ------------------------------------------------------------------------------------------------------------

local function refuse_order()
	raw_error("a table with several tables or functions as keys has no order that is equal on every replica", 3)
end

-- The keys of a table with one object among them. Its address may change the places of the others, so they are sorted.
--
-- Whatever the places were, this must take the same number of steps, which `os.clock` shows: so no loop ends early, and
-- the sorting calls no function.
local function sorted_keys(list)
	local numbers, texts, others, objects = {}, {}, {}, {}
	for key in next, list do
		local kind = type(key)
		local same = if kind == "number" then numbers elseif kind == "string" then texts else others
		table.insert(if is_object(key) then objects else same, key)
	end
	if #objects > 1 then
		return nil
	end
	table.sort(numbers)
	table.sort(texts)
	local keys = table.move(texts, 1, #texts, #numbers + 1, numbers)
	-- The others are false, true and cjson.null.
	for _, known in { false, true } do
		if rawget(list, known) ~= nil then
			table.insert(keys, known)
		end
	end
	for _, key in others do
		if type(key) ~= "boolean" then
			table.insert(keys, key)
		end
	end
	table.insert(keys, objects[1])
	return keys
end

-- The tables in which a script has set or removed an object key; see `encoder_checks.rs`. Empty in dialect V1.
local mixed = raw_setmetatable({}, { __mode = "k" })

local function pairs(list)
	if type(list) ~= "table" then
		wrong_type(1, "pairs", "table", list)
	end
	local has_object = mixed[list]
	for key in next, list do
		if is_object(key) then
			has_object = true
		end
	end
	if has_object then
		local keys, place = sorted_keys(list), 0
		if keys == nil then
			refuse_order()
		end
		return function()
			local value
			repeat
				place += 1
				value = if keys[place] == nil then nil else rawget(list, keys[place])
			until value ~= nil or keys[place] == nil
			return keys[place], value
		end
	end
	return next, list, nil
end

local function next_of(list, key)
	if type(list) ~= "table" then
		wrong_type(1, "next", "table", list)
	end
	local found, value = next(list, key)
	if is_object(found) and (key ~= nil or next(list, found) ~= nil) then
		refuse_order()
	end
	return found, value
end

local function foreach(list, visit)
	for key, value in pairs(list) do
		local result = visit(key, value)
		if result ~= nil then
			return result
		end
	end
	return nil
end

-- A function that goes through a long list or string in one step pays for it.
local function charge(length)
	if length > 1000 then
		natives.charge(length)
	end
end

local function insert(list, ...)
	if type(list) == "table" and select("#", ...) == 2 then
		charge(rawlen(list))
	end
	return raw_insert(list, ...)
end

local function remove(list, ...)
	if type(list) == "table" and select("#", ...) == 1 then
		charge(rawlen(list))
	end
	return raw_remove(list, ...)
end

local function sort(list, ...)
	if type(list) == "table" then
		charge(rawlen(list) * 4)
	end
	return raw_sort(list, ...)
end

local function find(text, ...)
	if type(text) == "string" then
		charge(#text / 16)
	end
	return raw_find(text, ...)
end

-- The stack of Lua 5.1 holds 8000 values. Some programs look for this limit.
local function unpack(list, first, last)
	if type(list) ~= "table" then
		wrong_type(1, "unpack", "table", list)
	end
	first, last = first or 1, last or rawlen(list)
	if last - first > 7996 then
		raw_error("too many results to unpack", 2)
	end
	return raw_unpack(list, first, last)
end

-- Weak tables would show when the garbage collector runs.
local function setmetatable(object, metatable)
	if type(metatable) == "table" and rawget(metatable, "__mode") ~= nil then
		metatable.__mode = nil
	end
	return raw_setmetatable(object, metatable)
end

-- Errors ------------------------------------------------------------------------------------------------------------

-- The error as the script may see it. Raises again if the script was halted.
local function explained(value)
	-- Dialect V1 has no such function. The test itself takes no step.
	if natives.charge_error then
		natives.charge_error()
	end
	local kind = type(value)
	return if kind == "string" or kind == "userdata" then natives.explain(value, natives.own_error) else value
end

-- Redis gives the text of an error table to those who call `pcall`.
local function after_pcall(ok, ...)
	if ok then
		return true, ...
	end
	local value = explained((...))
	if type(value) == "table" then
		local text = value.err
		if type(text) == "string" or type(text) == "number" then
			return false, text
		end
	end
	return false, value
end

local function pcall(...)
	return after_pcall(raw_pcall(...))
end

local function after_protected(ok, ...)
	if ok then
		return true, ...
	end
	return false, explained((...))
end

local function xpcall(action, handler)
	return after_protected(raw_xpcall(action, function(value)
		return handler(explained(value))
	end))
end

local function resume(...)
	return after_protected(coroutine.resume(...))
end

-- The rest ----------------------------------------------------------------------------------------------------------

-- Adds `load` and `loadstring`, whose functions see the same globals as the script.
local function add_loaders(globals)
	function globals.loadstring(source, name)
		source = text_of(source)
		return natives.compile(source, text_of(name or source), globals)
	end

	function globals.load(reader, name)
		if type(reader) ~= "function" then
			wrong_type(1, "load", "function", reader)
		end
		local parts = {}
		while true do
			local part = reader()
			if part == nil or part == "" then
				return natives.compile(raw_concat(parts), text_of(name or "=(load)"), globals)
			end
			table.insert(parts, part)
		end
	end
end

-- An integer of 32 bits, as C makes it of a number.
local function int32(value, place, name)
	local number = tonumber(value)
	if number == nil then
		wrong_type(place, name, "number", value)
	end
	return (math.modf(number) + 2147483648) % 4294967296 - 2147483648
end

local function random(...)
	local part, count = natives.random(), select("#", ...)
	if count == 0 then
		return part
	elseif count > 2 then
		raw_error("wrong number of arguments", 2)
	end
	local low, high = 1, int32((...), 1, "random")
	if count == 2 then
		low, high = high, int32(select(2, ...), 2, "random")
	end
	if low > high then
		raw_error(raw_format("bad argument #%d to 'random' (interval is empty)", count), 2)
	end
	return math.floor(part * (high - low + 1)) + low
end

local function subset(library, names)
	local chosen = {}
	for name in string.gmatch(names, "%S+") do
		chosen[name] = library[name]
	end
	return chosen
end

-- How much memory is used depends on what ran before.
local function collectgarbage()
	return 0
end

local strings = subset(string, "byte char gmatch len lower match rep reverse sub upper")
strings.find, strings.format, strings.gsub, strings.gfind = find, format, gsub, string.gmatch
-- Luau cuts the number of repetitions to 32 bits.
local raw_rep = string.rep
strings.rep = function(...)
	local _, count = ...
	if count and (tonumber(count) or 0) >= 2 ^ 31 then
		raw_error("resulting string too large", 2)
	end
	return raw_rep(...)
end
strings.dump = function()
	raw_error("unable to dump given function", 2)
end

local tables = subset(table, "foreachi getn maxn")
tables.concat, tables.foreach = concat, foreach
tables.insert, tables.remove, tables.sort = insert, remove, sort
tables.setn = function()
	raw_error("'setn' is obsolete", 2)
end

local maths = subset(
	math,
	"abs acos asin atan atan2 ceil cos cosh deg exp floor fmod frexp huge ldexp log10 max min modf pi pow rad sin sinh "
		.. "sqrt tan tanh"
)
maths.mod, maths.random = math.fmod, random
maths.log = function(number)
	return math.log(number)
end
maths.randomseed = function(seed)
	natives.seed(int32(seed, 1, "randomseed"))
end

local coroutines = subset(coroutine, "create running status wrap yield")
coroutines.resume = resume

return {
	begin = begin,
	charge = charge,
	add_loaders = add_loaders,
	explained = explained,
	mixed = mixed,
	text_of = text_of,
	globals = {
		_VERSION = "Lua 5.1",
		assert = assert,
		collectgarbage = collectgarbage,
		coroutine = coroutines,
		error = raw_error,
		gcinfo = collectgarbage,
		getmetatable = getmetatable,
		ipairs = ipairs,
		math = maths,
		next = next_of,
		os = { clock = natives.clock },
		pairs = pairs,
		pcall = pcall,
		rawequal = rawequal,
		rawget = rawget,
		rawset = rawset,
		select = select,
		setmetatable = setmetatable,
		string = strings,
		table = tables,
		tonumber = tonumber,
		tostring = tostring,
		type = type,
		unpack = unpack,
		xpcall = xpcall,
	},
}
