-- Dialect V3: lifts the restrictions that only replay needs. Runs once in each new VM of the dialect, straight after
-- `v2/basics.luau`. The other files of `v2/` follow, unless the VM is for sources in Luau's own syntax.

local natives, language, shared = ...
local globals, text_of, charge = language.globals, language.text_of, language.charge
local wrong_type, int_argument, text_argument = shared.wrong_type, shared.int_argument, shared.text_argument

-- Iteration ----------------------------------------------------------------------------------------------------------

function globals.pairs(list)
	if type(list) ~= "table" then
		error(wrong_type(1, "pairs", "table", list), 2)
	end
	return next, list, nil
end

globals.next, globals.table.foreach = next, table.foreach

-- Replaces `operators.iterator`. Luau iterates over a table that cannot be called.
function shared.iterator(iterator, state, control)
	if type(iterator) == "table" then
		-- Luau would prefer `__iter`.
		local metatable = getmetatable(iterator)
		if type(metatable) == "table" and rawget(metatable, "__call") ~= nil then
			return function(...)
				return iterator(...)
			end, state, control
		end
	elseif type(iterator) ~= "function" then
		error("attempt to call a " .. type(iterator) .. " value", 2)
	end
	return iterator, state, control
end

-- Memory -------------------------------------------------------------------------------------------------------------

local replayed_collectgarbage = globals.collectgarbage

function globals.collectgarbage(...)
	if ... == "count" then
		return natives.used_bytes() / 1024
	end
	return replayed_collectgarbage(...)
end

function globals.gcinfo()
	return natives.used_bytes() // 1024
end

-- Variables of libraries ---------------------------------------------------------------------------------------------

-- Replaces `operators.update`, for a call that does not keep the variables.
function shared.update(name)
	if language.is_in_function and not shared.assigned[name] then
		local reason = "only a call on one shard's master keeps the variables of a library; store the value in a key"
		error("cannot update '" .. name .. "': " .. reason, 2)
	end
end

-- Errors -------------------------------------------------------------------------------------------------------------

-- Luau raises this string when an allocation fails, and gives `pcall` no other sign of that. A script cannot raise it:
-- its own error with this text travels as `OWN_NO_MEMORY` until it is caught.
local NO_MEMORY, OWN_NO_MEMORY = "not enough memory", {}

-- What to raise for an error of the script. `level` counts from the caller. A text that gets a position is harmless.
local function escaped(value, level)
	if value == NO_MEMORY and (level == 0 or (debug.info(level + 1, "l") or 0) <= 0) then
		return OWN_NO_MEMORY
	end
	return value
end

local function raise(...)
	local value, level = ...
	natives.own_error = if type(value) == "string" then value else nil
	level = if level == nil then 1 else int_argument(2, "error", nil, ...)
	level = if level <= 0 then 0 else math.min(level, 2 ^ 30) + 1
	error(if type(value) == "number" and level > 0 then text_of(value) else escaped(value, level), level)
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
	error(escaped(natives.own_error, 2), 2)
end

-- The error as the script may see it. Halts the script if an allocation has failed.
local function explained(value)
	if type(value) == "string" or type(value) == "userdata" then
		return natives.explain(value, natives.own_error)
	end
	return if rawequal(value, OWN_NO_MEMORY) then NO_MEMORY else value
end
language.explained = explained

-- Redis gives the text of an error table to those who call `pcall`.
local function after_pcall(ok, ...)
	if ok then
		return true, ...
	end
	local value = explained((...))
	local text = type(value) == "table" and value.err
	return false, if type(text) == "string" or type(text) == "number" then text else value
end

function globals.pcall(...)
	return after_pcall(pcall(...))
end

local function after_protected(ok, ...)
	if ok then
		return true, ...
	end
	return false, explained((...))
end

function globals.xpcall(action, handler)
	return after_protected(xpcall(action, function(value)
		return escaped(handler(explained(value)), 0)
	end))
end

function globals.coroutine.resume(...)
	return after_protected(coroutine.resume(...))
end

local function after_body(ok, ...)
	if ok then
		return ...
	end
	error(if ... == NO_MEMORY then explained(...) else ..., 0)
end

-- Luau's `wrap` adds a position to an error, so a failed allocation must be recognised inside of the coroutine.
function globals.coroutine.wrap(...)
	local body = ...
	if type(body) ~= "function" then
		error(wrong_type(1, "wrap", "function", ...), 2)
	end
	return coroutine.wrap(function(...)
		return after_body(pcall(body, ...))
	end)
end

-- Long work in native code, cut into pieces between which the script can be killed -----------------------------------

local MOVE_COUNT_MAX, NEEDLE_BYTES_MAX, SORTED_BYTES_MAX = 65536, 256, 4096

-- `table.move`. A list with holes can have 30 elements and a length of 2^30.
function shared.move(list, first, last, to)
	local pieces = (last - first) // MOVE_COUNT_MAX
	for piece = 0, pieces do
		local from = first + (if to > first then pieces - piece else piece) * MOVE_COUNT_MAX
		table.move(list, from, math.min(from + MOVE_COUNT_MAX - 1, last), from + to - first)
	end
end

local function charged_less(left, right)
	local is_less = left < right
	charge(math.min(#left, #right) // 16)
	return is_less
end

-- `table.sort`, without a function. A short list can hold one long string many times.
function shared.sort(list)
	for index = 1, if type(list[1]) == "string" then rawlen(list) else 0 do
		if type(list[index]) == "string" and #list[index] > SORTED_BYTES_MAX then
			return table.sort(list, charged_less)
		end
	end
	table.sort(list)
end

local replayed_sort = globals.table.sort

-- For sources in Luau's syntax; `v2/tables.luau` replaces it.
function globals.table.sort(list, ...)
	if type(list) == "table" and type(rawget(list, 1)) == "string" and ... == nil then
		charge(rawlen(list) * 4)
		return shared.sort(list)
	end
	return replayed_sort(list, ...)
end

-- A plain `string.find`, whose time can be the product of the two lengths.
function shared.search(text, needle, start)
	if #needle <= NEEDLE_BYTES_MAX then
		return string.find(text, needle, start, true)
	end
	local prefix = string.sub(needle, 1, NEEDLE_BYTES_MAX)
	local first = string.find(text, prefix, start, true)
	while first and first + #needle - 1 <= #text do
		local last = first + #needle - 1
		if string.byte(text, last) == string.byte(needle, -1) then
			charge(#needle)
			if string.sub(text, first, last) == needle then
				return first, last
			end
		end
		first = string.find(text, prefix, first + 1, true)
	end
	return nil
end

-- For sources in Luau's syntax; `v2/strings.luau` replaces it.
function globals.string.find(...)
	local text, pattern, start, is_plain = ...
	local is_long = type(text) == "string" and type(pattern) == "string" and #pattern > NEEDLE_BYTES_MAX
	if is_long and (is_plain or not string.find(pattern, "[%^$*+?.(%[%%-]")) then
		return shared.search(text, pattern, start)
	end
	return string.find(...)
end
