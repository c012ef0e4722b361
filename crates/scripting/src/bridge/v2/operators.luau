-- Dialect V2: what translated scripts call where Luau's own operator or statement would give another result than that
-- of Lua 5.1. `translate.rs` shows the calls. Scripts cannot name these functions.

local _, language, shared = ...
local text_of, layouts, length = language.text_of, shared.layouts, shared.length

local operators = { hole = shared.note_hole, kind = type, layouts = layouts, metatables = shared.metatables }
operators.objects, operators.mix = shared.objects, shared.mix

-- Whether a value may have a metamethod. A protected metatable does not tell.
local function may_have(value, metamethod)
	local metatable = getmetatable(value)
	return metatable ~= nil and (type(metatable) ~= "table" or rawget(metatable, metamethod) ~= nil)
end

-- `..`, `#` and `==` -------------------------------------------------------------------------------------------------

-- An operand of `..`. Luau writes small integers as Lua does.
function operators.text(value)
	if type(value) == "number" and (value % 1 ~= 0 or value * value >= 1e28) then
		return if value ~= value then "-nan" else string.format("%.14g", value)
	end
	return value
end

-- All operands of `a .. b .. c`, in a script that may have `__concat`.
function operators.concat(...)
	local count = select("#", ...)
	local right = select(count, ...)
	for place = count - 1, 1, -1 do
		local left = select(place, ...)
		local is_left_text = type(left) == "string" or type(left) == "number"
		if is_left_text and (type(right) == "string" or type(right) == "number") then
			left = if type(left) == "number" then text_of(left) else left
			right = if type(right) == "number" then text_of(right) else right
		elseif not may_have(left, "__concat") and not may_have(right, "__concat") then
			error("attempt to concatenate a " .. type(if is_left_text then right else left) .. " value", 2)
		end
		right = left .. right
	end
	return right
end

function operators.length(value)
	if type(value) ~= "table" and type(value) ~= "string" then
		error("attempt to get length of a " .. type(value) .. " value", 2)
	end
	return if layouts[value] then length(value) else rawlen(value)
end

function operators.equal(left, right)
	return rawequal(left, right) or left == right
end

-- Constructors -------------------------------------------------------------------------------------------------------

-- How many values the last item of the constructor had that has just ended.
local last_count = 0

function operators.count(...)
	last_count = select("#", ...)
	return ...
end

-- Stands for the key of an item that a positional item overwrites, until the constructor ends.
local OVERWRITTEN = -0.7310585786300049e300

-- The key of an item that follows the positional items from `first` to `last`. Lua stores those later.
function operators.key(key, first, last)
	return if type(key) == "number" and key >= first and key <= last and key % 1 == 0 then OVERWRITTEN else key
end

-- The array part that Lua makes for a number of items. It keeps four binary digits of the number, and rounds up.
local function array_size(count)
	local unit = 1
	while count >= 16 do
		count, unit = (count + 1) // 2, unit * 2
	end
	return count * unit
end

-- Takes a table from a constructor with `fixed` positional items, and one more with any number of values if `is_open`.
-- In Lua its hash part would have `spare` free slots.
local function list(items, fixed, spare, is_open, has_numbered_keys)
	if items[OVERWRITTEN] ~= nil then
		items[OVERWRITTEN] = nil
	end
	local count = if is_open then fixed + last_count else fixed
	local has_holes = has_numbered_keys or count > 1 and (items[1] == nil or items[2] == nil)
	for index = 3, count do
		has_holes = has_holes or items[index] == nil
	end
	if has_holes then
		local size = math.max(array_size(fixed), count)
		local limit = size
		while spare > 0 or items[limit + 1] ~= nil do
			limit += 1
			spare -= if items[limit] == nil then 1 else 0
		end
		layouts[items] = { size = size, limit = limit }
	end
	return items
end
operators.list = list

-- The variable `arg` of a function with `...`.
function operators.arg(...)
	last_count = select("#", ...)
	return list({ n = last_count, ... }, 0, 0, true, false)
end

-- Loops --------------------------------------------------------------------------------------------------------------

-- The limit and the step of the numeric loop that begins.
local range = { limit = 0, step = 0 }
operators.range = range

-- The first value of a numeric loop. Lua subtracts the step and adds it again, which can round.
function operators.first(start, limit, step)
	start = tonumber(start) or error("'for' initial value must be a number", 2)
	range.limit = tonumber(limit) or error("'for' limit must be a number", 2)
	range.step = tonumber(step) or error("'for' step must be a number", 2)
	return start - range.step + range.step
end

-- Luau would iterate over a table, in an order that can depend on addresses.
function operators.iterator(iterator, state, control)
	if type(iterator) == "function" then
		return iterator, state, control
	elseif not may_have(iterator, "__call") then
		error("attempt to call a " .. type(iterator) .. " value", 2)
	end
	return function(...)
		return iterator(...)
	end, state, control
end

-- Variables of libraries ---------------------------------------------------------------------------------------------

-- A function has set a variable of its library.
function operators.reset(name)
	if language.is_in_function then
		shared.assigned[name], shared.has_state = true, true
	end
end

-- A function has computed a variable of its library from its value after loading, as a counter does.
function operators.update(name)
	if language.is_in_function and not shared.assigned[name] then
		local reason = "variables of a library do not keep their values between calls; store the value in a key"
		error("cannot update '" .. name .. "': " .. reason, 2)
	end
end

return operators
