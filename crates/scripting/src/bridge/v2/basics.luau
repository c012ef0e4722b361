-- Dialect V2: the basic functions, and how all its functions read their arguments.
--
-- The files of this folder run once in each new VM of the dialect, after `language.luau` and before `server.luau`.
-- They replace entries of `language`, and pass functions to each other in `shared`.

local natives, language, shared = ...
local globals = language.globals
local common_text_of, common_begin = language.text_of, language.begin

-- State of a run -----------------------------------------------------------------------------------------------------

-- Whoever writes to one of the tables below sets this. A cache that outlived its run would change the count of steps.
shared.has_state = true

-- It takes the same steps whatever ran before, so it has no loop.
function language.begin()
	common_begin()
	natives.own_error = nil
	if shared.has_state then
		shared.patterns, shared.replacements, shared.formats, shared.assigned = {}, {}, {}, {}
		shared.has_state = false
	end
end

-- Arguments ----------------------------------------------------------------------------------------------------------

-- A function of a library calls these directly, with all its arguments, so that an error has the script's position.

local function wrong_type(place, name, expected, ...)
	local got = if place > select("#", ...) then "no value" else type((select(place, ...)))
	return string.format("bad argument #%d to '%s' (%s expected, got %s)", place, name, expected, got)
end

-- C's cast to a signed integer of 64 bits, as on x86-64.
local function to_long(number)
	return if number >= -2 ^ 63 and number < 2 ^ 63 then (math.modf(number)) else -2 ^ 63
end

local function text_argument(place, name, ...)
	local value = select(place, ...)
	if type(value) == "string" then
		return value
	elseif type(value) ~= "number" then
		error(wrong_type(place, name, "string", ...), 3)
	end
	return common_text_of(value)
end

local function long_argument(place, name, default, ...)
	local value = select(place, ...)
	local number = if value == nil then default else tonumber(value)
	if number == nil then
		error(wrong_type(place, name, "number", ...), 4)
	end
	return to_long(number)
end

-- Lua keeps the lowest 32 bits of a count or an index.
local function int_argument(...)
	local low = long_argument(...) % 2 ^ 32
	return if low < 2 ^ 31 then low else low - 2 ^ 32
end

-- A position in a string has 64 bits in Lua, and 32 in Luau.
function shared.position_argument(...)
	return math.max(-2 ^ 31 + 2, math.min(long_argument(...), 2 ^ 31 - 2))
end

shared.wrong_type, shared.to_long = wrong_type, to_long
shared.text_argument, shared.int_argument = text_argument, int_argument

-- Conversions --------------------------------------------------------------------------------------------------------

function globals.tostring(...)
	local value = ...
	local kind = type(value)
	if kind == "string" then
		return value
	elseif kind == "number" and value % 1 == 0 and value * value < 1e28 then
		return tostring(value)
	elseif select("#", ...) == 0 then
		error("bad argument #1 to 'tostring' (value expected)", 2)
	elseif kind ~= "table" and kind ~= "function" and kind ~= "thread" then
		return common_text_of(value)
	end
	local metatable = getmetatable(value)
	local convert = if type(metatable) == "table" then rawget(metatable, "__tostring") else nil
	if convert ~= nil then
		return (convert(value))
	end
	local text = common_text_of(value)
	local serial = string.match(text, "^%a+: 0x(%x+)$")
	-- Scripts use an address as an id, so it differs from run to run.
	return if serial then string.format("%s: 0x%012x", kind, natives.address(tonumber(serial, 16))) else text
end

function globals.tonumber(...)
	local value, base = ...
	if select("#", ...) == 0 then
		error("bad argument #1 to 'tonumber' (value expected)", 2)
	elseif base == nil then
		return tonumber(value)
	end
	base = int_argument(2, "tonumber", nil, ...)
	return tonumber(if base == 10 then value else text_argument(1, "tonumber", ...), base)
end

-- Errors -------------------------------------------------------------------------------------------------------------

-- `natives.explain` does not reword `own_error`, the text that the script has raised last.
local function raise(...)
	local value, level = ...
	natives.own_error = if type(value) == "string" then value else nil
	level = if level == nil then 1 else int_argument(2, "error", nil, ...)
	if level <= 0 then
		error(value, 0)
	end
	error(if type(value) == "number" then common_text_of(value) else value, math.min(level, 2 ^ 30) + 1)
end
globals.error, language.raise = raise, raise

function globals.assert(...)
	local value, message = ...
	if value then
		return ...
	elseif select("#", ...) == 0 then
		error("bad argument #1 to 'assert' (value expected)", 2)
	end
	natives.own_error = if message == nil then "assertion failed!" else text_argument(2, "assert", ...)
	error(natives.own_error, 2)
end

-- Metatables and memory ----------------------------------------------------------------------------------------------

-- The tables that are metatables. They get no `__mode`: a weak table would show when the garbage collector runs. If a
-- script gives them one in another way, `collector.rs` hides it.
local metatables = setmetatable({}, { __mode = "k" })
shared.metatables = metatables

function globals.setmetatable(...)
	local _, metatable = ...
	if type(metatable) == "table" and not table.isfrozen(metatable) then
		metatables[metatable] = true
		if rawget(metatable, "__mode") ~= nil then
			rawset(metatable, "__mode", nil)
		end
	end
	return setmetatable(...)
end

local OBJECTS, mixed = { table = true, ["function"] = true, thread = true }, language.mixed

-- Called before an object key is set or removed. A frozen table does not change, and outlives the script.
local function mix(list)
	if type(list) == "table" and not table.isfrozen(list) then
		mixed[list] = true
	end
end
shared.objects, shared.mix = OBJECTS, mix

function globals.rawset(...)
	local list, key = ...
	if OBJECTS[type(key)] then
		mix(list)
	end
	return if key == "__mode" and metatables[list] then list else rawset(...)
end

-- How much memory is in use depends on what ran before, so `count` cannot tell it.
local COLLECTOR_RESULTS = { collect = 0, count = 0, restart = 0, setpause = 200, setstepmul = 200, step = true, stop = 0 }

function globals.collectgarbage(...)
	local option = if ... == nil then "collect" else text_argument(1, "collectgarbage", ...)
	return COLLECTOR_RESULTS[option] or error("bad argument #1 to 'collectgarbage' (invalid option '" .. option .. "')", 2)
end

-- The rest -----------------------------------------------------------------------------------------------------------

local common_add_loaders = language.add_loaders

function language.add_loaders(environment)
	common_add_loaders(environment)
	local common_loadstring = environment.loadstring
	function environment.loadstring(...)
		local _, name = ...
		local source = text_argument(1, "loadstring", ...)
		return common_loadstring(source, if name == nil then nil else text_argument(2, "loadstring", ...))
	end
end

local common_next = globals.next
local NO_ORDER = "a table with tables or functions as keys has no order that is equal on every replica"
-- The tables in which `next` has found no object among the keys. A frozen table has none, and outlives the script.
local ordered = setmetatable({}, { __mode = "k" })

-- The address of an object decides its place among the keys. So `next` must fail before it has returned any of them.
local function check_order(list)
	local count, has_object = 0, false
	for key in next, list do
		local kind = type(key)
		count, has_object = count + 1, has_object or kind == "table" or kind == "function" or kind == "thread"
	end
	if has_object and count > 1 then
		error(NO_ORDER, 3)
	end
	ordered[list] = count > 0 and not has_object
end

function globals.next(...)
	local list, key = ...
	if type(list) ~= "table" then
		error(wrong_type(1, "next", "table", ...), 2)
	elseif mixed[list] then
		local only, value = next(list)
		if only ~= nil and next(list, only) ~= nil then
			error(NO_ORDER, 2)
		elseif only == nil or key ~= nil then
			return nil
		end
		return only, value
	elseif not (ordered[list] or table.isfrozen(list)) then
		check_order(list)
	end
	local found, value = next(list, key)
	if found == nil then
		return nil
	elseif type(found) == "string" or type(found) == "number" then
		return found, value
	end
	return common_next(list, key)
end

function globals.math.randomseed(...)
	natives.seed(int_argument(1, "randomseed", nil, ...))
end

function globals.math.ldexp(...)
	return math.ldexp((...), int_argument(2, "ldexp", nil, ...))
end
