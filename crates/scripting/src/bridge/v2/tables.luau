-- Dialect V2: the length of a list with holes, the library `table`, and `unpack`.
--
-- A list with holes has several borders: indexes whose element is not nil while the next one is. Which of them `#`
-- finds depends on the size of the table's array part and on the search, and Luau has another search than Lua 5.1.
-- So a list that gets a hole from a constructor or from `t[i] = nil` is noted here with the sizes that Lua would give
-- it, and searched in Lua's way.

local natives, language, shared = ...
local globals, tables, text_of, charge = language.globals, language.globals.table, language.text_of, language.charge
local text_argument, int_argument, wrong_type = shared.text_argument, shared.int_argument, shared.wrong_type
-- Only dialect V3 has them.
local long_move, long_sort = shared.move, shared.sort

-- Lists with holes ---------------------------------------------------------------------------------------------------

-- For each such list: `size` of its array part, and the `limit` up to which it can grow without being resized.
local layouts = setmetatable({}, { __mode = "k" })

-- The smallest power of two that is not below a positive integer.
local function power_above(count)
	local _, exponent = math.frexp(count - 1)
	return math.ldexp(1, exponent)
end

-- Resizes a list that has grown beyond its limit. The array part becomes the largest power of two that is more than
-- half full. Returns false if no holes are left.
local function resize(list, layout)
	local last = layout.limit + 1
	local size, in_array, count, power = 0, 0, 0, 1
	for index = 1, last do
		if rawget(list, index) ~= nil then
			count += 1
		end
		if index == power or index == last then
			if count > power / 2 then
				size, in_array = power, count
			end
			power *= 2
		end
	end
	local in_hash = count - in_array
	local spare = if in_hash > 0 then power_above(in_hash) - in_hash else 0
	-- The limit grows by a factor, so that all resizing together takes linear time.
	layout.size, layout.limit = size, math.max(size, last + math.max(spare, last // 32))
	return count < last
end

local function length(list)
	local layout = layouts[list]
	if layout == nil then
		return rawlen(list)
	end
	while rawget(list, layout.limit + 1) ~= nil do
		if not resize(list, layout) then
			layouts[list] = nil
			return rawlen(list)
		end
	end
	local present, absent = 0, layout.size
	if absent == 0 or rawget(list, absent) ~= nil then
		present, absent = absent, absent + 1
		while rawget(list, absent) ~= nil do
			present, absent = absent, absent * 2
			if absent >= 2 ^ 31 then
				return rawlen(list)
			end
		end
	end
	while absent - present > 1 do
		local middle = (present + absent) // 2
		if rawget(list, middle) == nil then
			absent = middle
		else
			present = middle
		end
	end
	return present
end

-- The size of the array part of a list without holes, which Luau chooses as Lua does: the length with which the list
-- was made, or a power of two. In an empty copy, the last slot is the highest in which `#` finds a single element.
local function array_size(list, count)
	if getmetatable(list) ~= nil then
		return power_above(count)
	end
	charge(count)
	local copy, size, slot = table.clone(list), count, count
	table.clear(copy)
	while slot <= count * 8 do
		copy[slot] = true
		size = if rawlen(copy) == slot then slot else size
		copy[slot] = nil
		slot = if slot < count + 8 then slot + 1 else power_above(slot + 1)
	end
	return size
end

-- Called before `list[index] = nil`.
local function note_hole(list, index)
	local layout = layouts[list]
	if type(list) ~= "table" or layout and rawget(list, layout.limit + 1) == nil then
		return
	end
	local count = length(list)
	if index >= 1 and index < count and layouts[list] == nil then
		local size = array_size(list, count)
		layouts[list] = { size = size, limit = size }
	end
end

shared.layouts, shared.length, shared.note_hole = layouts, length, note_hole

-- The library --------------------------------------------------------------------------------------------------------

-- The length of the first argument of a function.
local function length_argument(name, ...)
	local list = ...
	if type(list) ~= "table" then
		error(wrong_type(1, name, "table", ...), 3)
	end
	return if layouts[list] then length(list) else rawlen(list)
end

function tables.getn(...)
	return length_argument("getn", ...)
end

function tables.insert(...)
	local list, value, third = ...
	local arguments = select("#", ...)
	if arguments == 2 and type(list) == "table" and layouts[list] == nil then
		table.insert(list, value)
		return
	end
	local count = length_argument("insert", ...)
	local place = count + 1
	if arguments == 3 then
		place, value = int_argument(2, "insert", nil, ...), third
	elseif arguments ~= 2 then
		error("wrong number of arguments to 'insert'", 2)
	end
	if place <= count and count > 0 then
		charge(count - math.max(place, 1))
		-- The list is resized when it gets its new last element, before the others move.
		rawset(list, count + 1, rawget(list, count))
		length(list)
		local move = count > 65536 and long_move or table.move
		move(list, math.max(place, 1), count - 1, math.max(place, 1) + 1)
	end
	for index = 0, place, -1 do
		rawset(list, index + 1, rawget(list, index))
	end
	if value == nil then
		note_hole(list, place)
	end
	rawset(list, place, value)
end

function tables.remove(...)
	local list, place = ...
	if place == nil and type(list) == "table" and layouts[list] == nil then
		return table.remove(list)
	end
	local count = length_argument("remove", ...)
	if type(place) ~= "number" or place % 1 ~= 0 or place * place > 1e18 then
		place = int_argument(2, "remove", count, ...)
	end
	if place >= 1 and place <= count then
		local value = rawget(list, place)
		charge(count - place)
		local move = count > 65536 and long_move or table.move
		move(list, place + 1, count, place)
		rawset(list, count, nil)
		return value
	end
end

function tables.concat(...)
	local list, separator, first, last = ...
	if separator ~= nil and type(separator) ~= "string" then
		separator = text_argument(2, "concat", ...)
	end
	local count = length_argument("concat", ...)
	first = if first == nil then 1 else int_argument(3, "concat", nil, ...)
	last = if last == nil then count else int_argument(4, "concat", nil, ...)
	local texts
	for index = first, last do
		local value = rawget(list, index)
		if type(value) == "number" then
			if value % 1 ~= 0 or value * value >= 1e28 then
				texts = texts or {}
				texts[index] = text_of(value)
			end
		elseif type(value) ~= "string" then
			error(string.format("invalid value (%s) at index %d in table for 'concat'", type(value), index), 2)
		end
	end
	if texts then
		for index = first, last do
			texts[index] = texts[index] or rawget(list, index)
		end
	end
	return table.concat(texts or list, separator, first, last)
end

function tables.foreachi(...)
	local list, visit = ...
	local count = length_argument("foreachi", ...)
	if type(visit) ~= "function" then
		error(wrong_type(2, "foreachi", "function", ...), 2)
	end
	for index = 1, count do
		local result = visit(index, rawget(list, index))
		if result ~= nil then
			return result
		end
	end
end

local ordered_pairs = globals.pairs

function tables.foreach(...)
	local list, visit = ...
	length_argument("foreach", ...)
	if type(visit) ~= "function" then
		error(wrong_type(2, "foreach", "function", ...), 2)
	end
	for key, value in ordered_pairs(list) do
		local result = visit(key, value)
		if result ~= nil then
			return result
		end
	end
end

-- The stack of Lua 5.1 holds 8000 values. Some programs look for this limit.
function globals.unpack(...)
	local list, first, last = ...
	local count = length_argument("unpack", ...)
	first = if first == nil then 1 else int_argument(2, "unpack", nil, ...)
	last = if last == nil then count else int_argument(3, "unpack", nil, ...)
	if last - first > 7996 then
		error("too many results to unpack", 2)
	elseif last - first > 100 then
		natives.charge(last - first)
	end
	return unpack(list, first, last)
end

-- Sorting ------------------------------------------------------------------------------------------------------------

local function swap(list, left, right)
	local value = rawget(list, left)
	rawset(list, left, rawget(list, right))
	rawset(list, right, value)
end

-- Quicksort with the median of three as the pivot (Sedgewick). It makes the comparisons of Lua 5.1 in the same order,
-- so equal elements end in the same places.
local function quicksort(list, low, high, less)
	while low < high do
		if less(rawget(list, high), rawget(list, low)) then
			swap(list, low, high)
		end
		if high - low == 1 then
			return
		end
		local middle = (low + high) // 2
		if less(rawget(list, middle), rawget(list, low)) then
			swap(list, middle, low)
		elseif less(rawget(list, high), rawget(list, middle)) then
			swap(list, middle, high)
		end
		if high - low == 2 then
			return
		end
		local pivot, up, down = rawget(list, middle), low, high - 1
		swap(list, middle, down)
		while true do
			up += 1
			while less(rawget(list, up), pivot) do
				up = if up <= high then up + 1 else error("invalid order function for sorting")
			end
			down -= 1
			while less(pivot, rawget(list, down)) do
				down = if down >= low then down - 1 else error("invalid order function for sorting")
			end
			if down < up then
				break
			end
			local value = rawget(list, up)
			rawset(list, up, rawget(list, down))
			rawset(list, down, value)
		end
		swap(list, high - 1, up)
		if up - low < high - up then
			quicksort(list, low, up - 1, less)
			low = up + 1
		else
			quicksort(list, up + 1, high, less)
			high = up - 1
		end
	end
end

local function ascending(left, right)
	local kind = type(left)
	if kind ~= type(right) or kind ~= "number" and getmetatable(left) == nil then
		-- Luau's own words, without the position in this file.
		error("attempt to compare " .. kind .. " < " .. type(right), 0)
	end
	return left < right
end

-- Whether every algorithm gives the same result: all elements are strings, or all are numbers but -0 and NaN.
local function has_one_order(list, count)
	local kind = if type(rawget(list, 1)) == "string" then "string" else "number"
	for index = 1, count do
		local value = rawget(list, index)
		if type(value) ~= kind or value ~= value or value == 0 and 1 / value < 0 then
			return false
		end
	end
	return count == rawlen(list)
end

function tables.sort(...)
	local list, less = ...
	local count = length_argument("sort", ...)
	if less ~= nil and type(less) ~= "function" then
		error(wrong_type(2, "sort", "function", ...), 2)
	elseif less == nil and count > 1 and has_one_order(list, count) then
		charge(count * 4)
		local sort = long_sort or table.sort
		sort(list)
	else
		quicksort(list, 1, count, less or ascending)
	end
end
