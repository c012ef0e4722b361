-- The tables `redis` and `server`, and how a script or a function is started. Runs once in each new VM, after
-- `language.luau`. Both dialects use it, so its results and its count of steps must not change.
--
-- An error of these functions is a table with the field `err`, as in Redis: `pcall` gives its text to the script, and
-- the client gets it with its own code instead of `ERR`.

local natives, language, libraries = ...
local text_of, explained = language.text_of, language.explained

-- Runs a command on the host of this run; see `calls.rs`. Returns the reply, and what it is if it needs a table.
local dispatch

local OK, STATUS, ERROR = 1, 2, 3

local function fail(text)
	error({ err = "ERR " .. text }, 0)
end

local function unusual_reply(reply, kind)
	if kind == OK then
		return { ok = "OK" }
	elseif kind == STATUS then
		return { ok = reply }
	end
	return { err = reply, ignore_error_stats_update = true }
end

local api = {
	LOG_DEBUG = 0,
	LOG_VERBOSE = 1,
	LOG_NOTICE = 2,
	LOG_WARNING = 3,
	REPL_NONE = 0,
	REPL_AOF = 1,
	REPL_SLAVE = 2,
	REPL_REPLICA = 2,
	REPL_ALL = 3,
	REDIS_VERSION = "7.2.4",
	REDIS_VERSION_NUM = 0x070204,
	SERVER_NAME = "valkey",
	VALKEY_VERSION = "9.1.2",
	VALKEY_VERSION_NUM = 0x090102,
}

function api.call(...)
	local reply, kind = dispatch(...)
	if kind == nil then
		return reply
	end
	local result = unusual_reply(reply, kind)
	if kind == ERROR then
		error(result, 0)
	end
	return result
end

function api.pcall(...)
	local reply, kind = dispatch(...)
	return if kind == nil then reply else unusual_reply(reply, kind)
end

function api.acl_check_cmd(...)
	natives.next_is_acl_check()
	local reply, kind = dispatch(...)
	if kind == ERROR then
		error({ err = reply }, 0)
	end
	return reply
end

function api.error_reply(...)
	local text = ...
	if select("#", ...) ~= 1 or type(text) ~= "string" then
		return { err = "ERR wrong number or type of arguments" }
	end
	return { err = natives.error_line(text) }
end

function api.status_reply(...)
	local text = ...
	if select("#", ...) ~= 1 or type(text) ~= "string" then
		return { err = "ERR wrong number or type of arguments" }
	end
	return { ok = text }
end

function api.sha1hex(...)
	if select("#", ...) ~= 1 then
		fail("wrong number of arguments")
	end
	local text = ...
	return natives.sha1hex(if type(text) == "string" or type(text) == "number" then text_of(text) else "")
end

function api.setresp(...)
	if select("#", ...) ~= 1 then
		fail("server.setresp() requires one argument.")
	end
	local version = tonumber((...))
	if version ~= 2 and version ~= 3 then
		fail("RESP version must be 2 or 3.")
	end
	natives.set_protocol(version)
end

-- Replicas run the script itself, so there is nothing to choose.
function api.set_repl(...)
	if select("#", ...) ~= 1 then
		fail("server.set_repl() requires one argument.")
	end
	local flags = tonumber((...)) or 0
	if flags < 0 or flags >= 4 then
		fail("Invalid replication flags. Use REPL_AOF, REPL_REPLICA, REPL_ALL or REPL_NONE.")
	end
end

function api.log(...)
	local count, level = select("#", ...), tonumber((...))
	if count < 2 then
		fail("server.log() requires two arguments or more.")
	elseif level == nil then
		fail("First argument must be a number (log level).")
	end
	level = math.modf(level)
	if level < 0 or level > 3 then
		fail("Invalid log level.")
	elseif dispatch == nil then
		return
	end
	local words = {}
	for place = 2, count do
		local word = select(place, ...)
		if type(word) == "string" or type(word) == "number" then
			table.insert(words, text_of(word))
		end
	end
	natives.next_is_log(level)
	dispatch(table.concat(words, " "))
end

-- Functions of libraries --------------------------------------------------------------------------------------------

-- What the library that is being loaded has registered; nil otherwise.
local registered
-- The function to call, in lower case, while the code of its library runs again for FCALL; and the function itself.
local wanted, callback

local FLAGS = "|no-writes|allow-oom|allow-stale|no-cluster|allow-cross-slot-keys|"

local function is_text(value)
	return type(value) == "string" or type(value) == "number"
end

local function read_flags(list)
	if type(list) ~= "table" then
		fail("flags argument to server.register_function must be a table representing function flags")
	end
	local flags = {}
	for place, flag in ipairs(list) do
		flags[place] = if is_text(flag) then string.lower(flag) else ""
		if flags[place] == "" or not string.find(FLAGS, "|" .. flags[place] .. "|", 1, true) then
			fail("unknown flag given")
		end
	end
	return flags
end

local function read_named(arguments)
	local read = { flags = {} }
	for key, value in arguments do
		if not is_text(key) then
			fail("named argument key given to server.register_function is not a string")
		end
		key = string.lower(key)
		if key == "flags" then
			read.flags = read_flags(value)
		elseif key == "callback" then
			if type(value) ~= "function" then
				fail("callback argument given to server.register_function must be a function")
			end
			read.callback = value
		elseif key == "function_name" or key == "description" then
			if not is_text(value) then
				fail(key .. " argument given to server.register_function must be a string")
			end
			read[key] = text_of(value)
		else
			fail("unknown argument given to server.register_function")
		end
	end
	if read.function_name == nil then
		fail("server.register_function must get a function name argument")
	elseif read.callback == nil then
		fail("server.register_function must get a callback argument")
	end
	return read
end

local function read_registration(...)
	local count, first, second = select("#", ...), ...
	if count < 1 or count > 2 then
		fail("wrong number of arguments to server.register_function")
	elseif count == 1 then
		if type(first) ~= "table" then
			fail(
				"calling server.register_function with a single argument is only applicable to Lua table "
					.. "(representing named arguments)."
			)
		end
		return read_named(first)
	elseif not is_text(first) then
		fail("first argument to server.register_function must be a string")
	elseif type(second) ~= "function" then
		fail("second argument to server.register_function must be a function")
	end
	return { function_name = text_of(first), callback = second, flags = {} }
end

local function register_function(...)
	if registered ~= nil then
		table.insert(registered, read_registration(...))
	elseif wanted ~= nil then
		local registration = read_registration(...)
		if string.lower(registration.function_name) == wanted then
			callback = registration.callback
		end
	else
		fail("server.register_function can only be called on FUNCTION LOAD command")
	end
end

-- Globals -----------------------------------------------------------------------------------------------------------

-- Makes everything read-only that can be reached from a table.
local function freeze(list)
	if not table.isfrozen(list) then
		table.freeze(list)
		for _, value in list do
			if type(value) == "table" then
				freeze(value)
			end
		end
	end
	return list
end

local nothing_else = table.freeze({
	__index = function(_, name)
		error("Script attempted to access nonexistent global variable '" .. text_of(name) .. "'", 2)
	end,
})

local function globals_with(server_api)
	local globals = table.clone(language.globals)
	for name, library in libraries do
		globals[name] = library
	end
	language.add_loaders(globals)
	globals.redis, globals.server, globals._G = server_api, server_api, globals
	return freeze(setmetatable(globals, nothing_else))
end

local of_functions = table.clone(api)
of_functions.register_function = register_function

local of_scripts = table.clone(api)
of_scripts.replicate_commands = function()
	return true
end
of_scripts.breakpoint = function()
	return false
end
of_scripts.debug = function() end

-- While a library loads, it sees only what it needs to register its functions.
local of_libraries = { register_function = register_function, log = api.log }
for name, value in api do
	if type(value) ~= "function" and not string.find(name, "^REPL_") then
		of_libraries[name] = value
	end
end
setmetatable(of_libraries, nothing_else)

-- Runs --------------------------------------------------------------------------------------------------------------

local place

-- Whether an error needs no position: it has one, or it is one of those that Lua raises without.
local function has_position(text)
	return string.find(text, "^[^\n]-:%d+: ") ~= nil or string.find(text, "^[Aa]ttempt to ") ~= nil
end

-- Makes the text of an error while the stack shows where it was raised.
local function on_error(value)
	value = explained(value)
	local level, is_ours = 1, false
	local source, line, running
	repeat
		level += 1
		source, line, running = debug.info(level, "slf")
		is_ours = is_ours or source == "engine" and running ~= language.raise
	until source ~= "[C]" and source ~= "engine"
	place = if source then string.format(" script: on @%s:%d.", source, line) else ""
	if is_ours and source and type(value) == "string" and not has_position(value) then
		value = string.format("%s:%d: %s", source, line, value)
	end
	if type(value) ~= "table" then
		return "ERR " .. text_of(value)
	end
	local text = rawget(value, "err")
	return if is_text(text) then text_of(text) else "ERR unknown error"
end

-- Runs a script to its end. Returns whether it succeeded, its result or the text of its error, and where that was.
local function run(calls, script, ...)
	language.begin()
	dispatch, place, wanted, language.is_in_function = calls, nil, nil, false
	local ok, result = xpcall(script, on_error, ...)
	dispatch = nil
	return ok, result, place
end

-- Runs the code of a library again, so that its local variables are as they were after loading, and calls a function.
local function call_function(library, name, keys, arguments)
	local calls = dispatch
	-- A library that was halted while it loaded has left `registered` set.
	dispatch, wanted, callback, registered = nil, name, nil, nil
	library()
	dispatch, wanted, language.is_in_function = calls, nil, true
	return callback(keys, arguments)
end

-- Runs the code of a library for the first time. Returns what it registered instead of a result.
local function load_library(library)
	registered = {}
	local ok, result = run(nil, library)
	local functions = registered
	registered = nil
	return ok, if ok then functions else result
end

return {
	run = run,
	call_function = call_function,
	load_library = load_library,
	script_globals = globals_with(of_scripts),
	function_globals = globals_with(of_functions),
	library_globals = freeze(setmetatable({ redis = of_libraries, server = of_libraries }, nothing_else)),
}
