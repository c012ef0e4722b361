-- Dialect V2: the library `string`. Each function brings its arguments into the form in which Luau's own function gives
-- the result of Lua 5.1.

local _, language, shared = ...
local strings, text_of, charge = language.globals.string, language.text_of, language.charge
local text_argument, int_argument = shared.text_argument, shared.int_argument
local position_argument, to_long, wrong_type = shared.position_argument, shared.to_long, shared.wrong_type

function strings.len(...)
	local text = ...
	return #(if type(text) == "string" then text else text_argument(1, "len", ...))
end

for _, name in { "lower", "reverse", "upper" } do
	local raw = string[name]
	strings[name] = function(...)
		local text = ...
		text = raw(if type(text) == "string" then text else text_argument(1, name, ...))
		if #text > 1000 then
			charge(#text)
		end
		return text
	end
end

function strings.sub(...)
	local text, first, last = ...
	if type(text) == "string" and type(first) == "number" and first * first < 1e18 then
		if last == nil or type(last) == "number" and last * last < 1e18 then
			text = string.sub(text, first, last)
			if #text > 2000 then
				charge(#text / 2)
			end
			return text
		end
	end
	text = text_argument(1, "sub", ...)
	return string.sub(text, position_argument(2, "sub", nil, ...), position_argument(3, "sub", -1, ...))
end

function strings.byte(...)
	local text, first, last = ...
	if type(text) == "string" and last == nil and (first == nil or type(first) == "number" and first * first < 1e18) then
		return string.byte(text, first or 1)
	end
	text, first = text_argument(1, "byte", ...), position_argument(2, "byte", 1, ...)
	return string.byte(text, first, position_argument(3, "byte", first, ...))
end

function strings.rep(...)
	local text, count = text_argument(1, "rep", ...), int_argument(2, "rep", nil, ...)
	-- Lua would repeat the string as often as the lowest 32 bits say.
	if tonumber((select(2, ...))) >= 2 ^ 31 then
		error("resulting string too large", 2)
	end
	return string.rep(text, count)
end

-- Patterns -----------------------------------------------------------------------------------------------------------

-- A function that puts its results for the first short texts of a run into a table of `shared`.
local function cached(name, convert)
	return function(text)
		local results = shared[name]
		local result, count = convert(text), results[0] or 0
		if count < 100 and #text <= 1000 then
			results[text], results[0], shared.has_state = result, count + 1, true
		end
		return result
	end
end

-- The part of a text that C sees.
local function before_zero(text)
	local zero = string.find(text, "\0", 1, true)
	return if zero then string.sub(text, 1, zero - 1) else text
end

-- In Lua a pattern ends at a zero byte, and `%g` is the letter.
local convert_pattern = cached("patterns", function(pattern)
	pattern = before_zero(pattern)
	if string.find(pattern, "%g", 1, true) or string.find(pattern, "%G", 1, true) then
		return (string.gsub(pattern, "%%.", { ["%g"] = "g", ["%G"] = "G" }))
	end
	return pattern
end)

-- Lua takes `%-` in a replacement for `-`, and a last `%` for a zero byte.
local convert_replacement = cached("replacements", function(replacement)
	if not string.find(replacement, "%", 1, true) then
		return replacement
	end
	return (string.gsub(replacement, "%%(.?)", function(escaped)
		return if escaped == "" then "\0" elseif string.find(escaped, "[%d%%]") then nil else escaped
	end))
end)

-- Charges for the bytes that a plain search has read, and returns the results of the search.
local function after_search(text, start, ...)
	local first = ...
	start = start or 1
	charge(((first or #text) - (if start < 0 then math.max(#text + start, 0) else start)) / 16)
	return ...
end

function strings.find(...)
	local text, pattern, start, is_plain = ...
	if type(text) ~= "string" or type(pattern) ~= "string" then
		text, pattern = text_argument(1, "find", ...), text_argument(2, "find", ...)
	end
	if start ~= nil and not (type(start) == "number" and start <= #text and start > -1e9) then
		start = math.min(position_argument(3, "find", nil, ...), #text + 1)
	end
	-- The VM counts the steps of a pattern, but not those of a plain search. That matters only in a long text.
	local is_long = #text > 16000
	if not is_plain then
		local converted = shared.patterns[pattern] or convert_pattern(pattern)
		-- Without special characters before the zero byte, Lua searches for the whole text.
		if converted == pattern and not is_long or string.find(before_zero(pattern), "[%^$*+?.(%[%%-]") then
			return string.find(text, converted, start)
		end
	end
	if is_long then
		-- Only dialect V3 has `search`.
		return after_search(text, start, (shared.search or string.find)(text, pattern, start, true))
	end
	return string.find(text, pattern, start, true)
end

function strings.match(...)
	local text, pattern, start = ...
	if type(text) ~= "string" or type(pattern) ~= "string" then
		text, pattern = text_argument(1, "match", ...), text_argument(2, "match", ...)
	end
	if start ~= nil then
		start = math.min(position_argument(3, "match", nil, ...), #text + 1)
	end
	return string.match(text, shared.patterns[pattern] or convert_pattern(pattern), start)
end

function strings.gmatch(...)
	local text, pattern = text_argument(1, "gmatch", ...), text_argument(2, "gmatch", ...)
	return string.gmatch(text, shared.patterns[pattern] or convert_pattern(pattern))
end
strings.gfind = strings.gmatch

function strings.gsub(...)
	local text, pattern, replacement, count = ...
	if type(text) ~= "string" or type(pattern) ~= "string" then
		text, pattern = text_argument(1, "gsub", ...), text_argument(2, "gsub", ...)
	end
	if count ~= nil then
		count = int_argument(4, "gsub", nil, ...)
	end
	local kind, converted = type(replacement), replacement
	if kind == "string" then
		converted = shared.replacements[replacement] or convert_replacement(replacement)
	elseif kind == "number" then
		converted = text_of(replacement)
	elseif kind == "table" or kind == "function" then
		converted = function(...)
			local value = if kind == "table" then replacement[(...)] else replacement(...)
			return if type(value) == "number" then text_of(value) else value
		end
	end
	return string.gsub(text, shared.patterns[pattern] or convert_pattern(pattern), converted, count)
end

-- Formats ------------------------------------------------------------------------------------------------------------

-- The sign of a NaN depends on the processor. This is the one that `0/0` gives on x86-64.
local NAN = string.unpack(">d", "\xff\xf8\0\0\0\0\0\0")

-- What the argument of each option is.
local ARGUMENTS = { c = "character", d = "signed", i = "signed", q = "quoted", s = "text" }
for option in string.gmatch("ouxX", ".") do
	ARGUMENTS[option] = "unsigned"
end
for option in string.gmatch("eEfgG", ".") do
	ARGUMENTS[option] = "float"
end

-- The items of a format, and the format for Luau. There, a character is a text that is formatted already.
local read_format = cached("formats", function(format)
	local items = {}
	items.format = string.gsub(format, "%%([%-+ #0]*%d*%.?%d*)(.?)", function(flags, option)
		if flags ~= "" or option ~= "%" then
			table.insert(items, { argument = ARGUMENTS[option], flags = flags, option = option })
		end
		return if option == "c" then "%s" else nil
	end)
	return items
end)

local function converted_number(item, number)
	local argument = item.argument
	if argument == "float" then
		return if number == number then number else NAN
	elseif argument == "character" then
		return before_zero(string.format("%" .. item.flags .. "c", if math.abs(number) < 2 ^ 31 then number else 0))
	elseif argument == "unsigned" and number >= 2 ^ 63 then
		return if number < 2 ^ 64 then number else 0
	end
	return to_long(number)
end

function strings.format(...)
	local format = ...
	if type(format) ~= "string" then
		format = text_argument(1, "format", ...)
	end
	local items, values, count = shared.formats[format] or read_format(format), { ... }, select("#", ...)
	for place = 2, #items + 1 do
		local item, value = items[place - 1], values[place]
		local argument = item.argument
		if place > count then
			error(string.format("bad argument #%d to 'format' (no value)", place), 2)
		elseif argument == nil then
			error(string.format("invalid option '%%%s' to 'format'", before_zero(item.option)), 2)
		elseif argument == "text" or argument == "quoted" then
			if type(value) ~= "string" then
				values[place] = text_argument(place, "format", ...)
			elseif argument == "text" and #value < 100 and string.find(value, "\0", 1, true) then
				values[place] = before_zero(value)
			end
		elseif type(value) ~= "number" or not (value * value < 1e37) or argument == "character" then
			values[place] = converted_number(item, tonumber(value) or error(wrong_type(place, "format", "number", ...), 2))
		end
	end
	return string.format(items.format, unpack(values, 2, count))
end
