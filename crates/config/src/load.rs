//! Reads the command line and the files that it names, and returns checked settings.
//!
//! ```text
//! cairn-server [FILE | -] [--directive value ...] [-]
//! cairn-server --import ...                                          (command_line/import.rs)
//! cairn-server --backup | --verify | --restore | --recover ...       (command_line/backups.rs)
//! ```
//! The sources are read in this order: the file that `CAIRN_DEFAULTS` names, the file on the command line with
//! everything it includes, standard input (`-`), environment variables (`variables.rs`), and the flags. A later value
//! replaces an earlier one. Only cumulative directives (`save`) collect several lines, and only within one of these
//! sources.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fmt;
use std::io;
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use shard::Fsync;

use super::files::{self, Files};
use super::params::{Param, param};
use super::settings::Settings;
use super::users::{self, UserLines};
use super::warnings::{self, Warning};
use super::{variables, words};
use crate::command_line::backups;
use crate::command_line::backups::BackupCommand;
use crate::command_line::import::{self, Import};
use crate::command_line::sentinel_file::{self, SentinelCommand, VoterCommand};
use crate::directives::{proxy_only, refused};

/// The maximum nesting of `include`. This limit also stops include cycles.
const INCLUDE_DEPTH_MAX: usize = 16;
/// The maximum number of files to read. This limit stops include cycles through glob patterns.
const FILES_MAX: usize = 1000;

const APPENDFSYNC_IGNORED: &str = "appendfsync counts only together with 'appendonly yes': a write is acknowledged when it is on disk, \
    unless dir was set to less by CONFIG SET";

/// What the command line asks for.
#[derive(Debug)]
pub enum Invocation {
    /// Run a server.
    Run(Box<Loaded>),
    /// Print the version.
    Version,
    /// Print [`super::help`].
    Help,
    /// Print [`super::sample`].
    Sample,
    /// Send the keys of a file to a running server or cluster.
    Import(Box<Import>),
    /// Take, verify or restore a backup, or recover after a disaster.
    Backups(Box<BackupCommand>),
    /// Watch masters as a Sentinel.
    Sentinel(Box<SentinelCommand>),
    /// Run as a vote-only member.
    Vote(Box<VoterCommand>),
}

/// Settings that passed all checks, and where they come from.
#[derive(Debug)]
pub struct Loaded {
    /// The settings.
    pub settings: Settings,
    /// The file on the command line, as it was written. CONFIG REWRITE writes it.
    pub file: Option<PathBuf>,
    /// Whether a file or a flag sets the durability of writes. If not, a shard with data keeps its stored durability
    /// settings.
    pub sets_durability: bool,
    /// Whether a file or a flag sets `appendonly`. If so, its value decides whether Redis's append-only file or its RDB
    /// file is loaded.
    pub sets_appendonly: bool,
    /// Whether a file or a flag sets `dir`. If not, the files of Redis may be in the working directory.
    pub sets_dir: bool,
    /// Warnings for the log that the operator should read once.
    pub notes: Vec<String>,
    /// The notice to log if `appendfsync` is ignored. It is not a warning, because Redis's stock configuration files
    /// cause it.
    pub durability_notice: Option<&'static str>,
}

/// Why the settings could not be loaded. Its text is what the process prints.
#[derive(Debug)]
pub struct LoadError {
    pub(super) origin: Origin,
    pub(super) line: String,
    pub(super) reason: String,
}

/// Where a line comes from.
#[derive(Clone, Debug)]
pub(super) enum Origin {
    /// A file, and the line in it, counted from 1.
    File { path: PathBuf, line: usize },
    /// A file that cannot be read.
    Unreadable,
    /// This environment variable.
    Variable(String),
    /// The flags.
    Flags,
    /// The value is a built-in default, which has no line.
    Defaults,
}

impl fmt::Display for LoadError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { origin, line, reason } = self;
        writeln!(f, "*** FATAL CONFIG FILE ERROR (Cairn {}) ***", env!("CARGO_PKG_VERSION"))?;
        match origin {
            Origin::File { path, line: at } if path == Path::new("-") => {
                writeln!(f, "Reading the configuration from standard input, at line {at}")?;
            }
            Origin::File { path, line: at } => {
                writeln!(f, "Reading the configuration file '{}', at line {at}", path.display())?;
            }
            Origin::Unreadable => return f.write_str(reason),
            Origin::Variable(name) => writeln!(f, "Reading the environment variable {name}")?,
            Origin::Flags => writeln!(f, "Reading the flags of the command line")?,
            Origin::Defaults => writeln!(f, "Checking the configuration")?,
        }
        write!(f, ">>> '{line}'\n{reason}")
    }
}

impl std::error::Error for LoadError {}

impl LoadError {
    /// Builds the error for a flag that is not a directive.
    pub(super) fn of_flag(flag: &str, reason: String) -> Self {
        Self { origin: Origin::Flags, line: flag.to_owned(), reason }
    }

    /// Where the error is. It quotes no value, so every operator may see it.
    pub fn location(&self) -> String {
        match &self.origin {
            Origin::File { path, line } => {
                let known = self.line.split_whitespace().next().and_then(param);
                let directive = known.map(|known| format!(" ({})", known.name)).unwrap_or_default();
                format!("{}, line {line}{directive}", path.display())
            }
            Origin::Unreadable => self.reason.clone(),
            Origin::Variable(_) | Origin::Flags | Origin::Defaults => "its directives do not fit together".to_owned(),
        }
    }

    /// The error as a single line.
    pub(super) fn short(&self) -> String {
        match &self.origin {
            Origin::File { path, line } => format!("{}, line {line}, '{}': {}", path.display(), self.line, self.reason),
            _ => self.reason.clone(),
        }
    }
}

/// Reads the command line (without the binary's name) and the files that it names.
pub fn load(args: &[impl AsRef<[u8]>], files: &dyn Files) -> Result<Invocation, LoadError> {
    load_with(args, &[], files)
}

/// Like [`load`], but also reads environment variables, given as names and values. Variables that are not meant for the
/// server are ignored.
pub fn load_with(
    args: &[impl AsRef<[u8]>],
    variables: &[(String, Vec<u8>)],
    files: &dyn Files,
) -> Result<Invocation, LoadError> {
    let args: Vec<&[u8]> = args.iter().map(AsRef::as_ref).collect();
    match args[..] {
        [b"-v" | b"--version"] => return Ok(Invocation::Version),
        [b"-h" | b"--help"] => return Ok(Invocation::Help),
        [b"--sample-config"] => return Ok(Invocation::Sample),
        [b"--import", ref rest @ ..] => return import::load(rest, variables, files),
        _ => {}
    }
    let other = backups::parse(&args, variables, files);
    if let Some(call) = other.or_else(|| sentinel_file::parse(&args, variables, files)) {
        return call;
    }
    let mut loader = Loader::new(files);
    loader.defaults(variables)?;
    let mut file = None;
    let mut flags = &args[..];
    if let Some((first, rest)) = args.split_first().filter(|(first, _)| !first.starts_with(b"-")) {
        let path = Path::new(OsStr::from_bytes(first));
        loader.file(path, None)?;
        file = Some(path.to_owned());
        flags = rest;
    }
    let stdin = |arg: Option<&&[u8]>| arg.is_some_and(|arg| *arg == b"-");
    if stdin(flags.first()) || stdin(flags.last()) {
        loader.adding.clear();
        loader.file(Path::new("-"), None)?;
        let from = usize::from(stdin(flags.first()));
        let to = if flags.len() > from && stdin(flags.last()) { flags.len() - 1 } else { flags.len() };
        flags = &flags[from..to];
    }
    loader.adding.clear();
    loader.variables(variables)?;
    loader.adding.clear();
    loader.flags(flags)?;
    loader.finish(file).map(|loaded| Invocation::Run(Box::new(loaded)))
}

/// Loads the settings that a process would have if started with this file and no flags. Does not read the `aclfile`.
pub(super) fn load_file(file: &Path, files: &dyn Files) -> Result<Settings, LoadError> {
    let mut loader = Loader { reads_users: false, ..Loader::new(files) };
    loader.file(file, None)?;
    loader.finish(None).map(|loaded| loaded.settings)
}

/// How an error shows a line that is no directive with values: only its first word, if the rest may hold a password.
fn without_secrets(line: &str) -> String {
    let first = line.split([' ', '\t', '=']).next().unwrap_or_default();
    let name = first.trim_matches(['"', '\'', '-']).to_ascii_lowercase();
    let is_secret = param(&name).is_some_and(|param| param.secret) || name == "user" || name == "sentinel";
    if is_secret { format!("{first} ...") } else { line.to_owned() }
}

pub(super) struct Loader<'a> {
    pub(super) settings: Settings,
    /// Every directive that was given, with the origin and the text of its last line.
    given: BTreeMap<&'static str, (Origin, String)>,
    /// For cumulative directives: the words collected so far in the current source.
    pub(super) adding: BTreeMap<&'static str, Vec<Vec<u8>>>,
    /// The `user` lines.
    user_lines: UserLines<(Origin, String)>,
    /// The `sentinel` lines; `None` if the server is not a Sentinel.
    pub(super) sentinel_lines: Option<sentinel_file::Lines>,
    /// Whether the aclfile is read.
    reads_users: bool,
    files: &'a dyn Files,
    /// How many files were read, and the current depth of `include`.
    read: usize,
    depth: usize,
    /// Warnings about the lines so far.
    notes: Vec<String>,
}

impl<'a> Loader<'a> {
    pub(super) fn new(files: &'a dyn Files) -> Self {
        let (given, adding) = (BTreeMap::new(), BTreeMap::new());
        let (user_lines, sentinel_lines, settings) = (UserLines::default(), None, Settings::defaults());
        Self {
            settings,
            given,
            adding,
            user_lines,
            sentinel_lines,
            reads_users: true,
            files,
            read: 0,
            depth: 0,
            notes: Vec::new(),
        }
    }

    pub(super) fn file(&mut self, path: &Path, includer: Option<(&Origin, &str)>) -> Result<(), LoadError> {
        self.read += 1;
        let text = self.files.read(path).and_then(|bytes| files::to_utf8(bytes).map_err(io::Error::other));
        let text = text.map_err(|error| {
            let reason = format!("can't open config file '{}': {error}", path.display());
            let (origin, line) = includer.map_or((Origin::Unreadable, ""), |(origin, line)| (origin.clone(), line));
            LoadError { origin, line: line.to_owned(), reason }
        })?;
        for (at, line) in files::lines(&text).enumerate() {
            let line = line.trim_ascii();
            if line.is_empty() || line.starts_with(b"#") {
                continue;
            }
            let origin = Origin::File { path: path.to_owned(), line: at + 1 };
            let shown = String::from_utf8_lossy(line);
            let Some(words) = words::split(line) else {
                let reason = "Unbalanced quotes in configuration line".to_owned();
                return Err(LoadError { origin, line: without_secrets(&shown), reason });
            };
            let words: Vec<&[u8]> = words.iter().map(Vec::as_slice).collect();
            if let Some((name, values)) = words.split_first() {
                self.directive(name, values, &origin, &shown)?;
            }
        }
        Ok(())
    }

    /// Reads the file that `CAIRN_DEFAULTS` names, if there is one.
    pub(super) fn defaults(&mut self, variables: &[(String, Vec<u8>)]) -> Result<(), LoadError> {
        if let Some((_, path)) = variables.iter().find(|(name, _)| name == variables::DEFAULTS) {
            self.file(Path::new(OsStr::from_bytes(path)), None)?;
            self.adding.clear();
        }
        Ok(())
    }

    pub(super) fn variables(&mut self, variables: &[(String, Vec<u8>)]) -> Result<(), LoadError> {
        for (variable, value) in variables {
            let Some(name) = variables::directive(variable, value) else { continue };
            let origin = Origin::Variable(variable.clone());
            if param(&name).is_none() {
                let reason = format!("there is no directive '{name}': correct the name of {variable}, or unset it");
                return Err(LoadError { origin, line: variable.clone(), reason });
            }
            let line = format!("{variable}={}", String::from_utf8_lossy(value));
            self.directive(name.as_bytes(), &[value], &origin, &line)?;
        }
        Ok(())
    }

    /// Reads `--name value value ...`, up to the next `--name`. As in Redis, a name and its value may be one argument,
    /// and the first value may begin with `--`. Only `--save` may have no value.
    pub(super) fn flags(&mut self, args: &[&[u8]]) -> Result<(), LoadError> {
        let mut rest = args;
        while let Some((flag, behind)) = rest.split_first() {
            let written = flag.strip_prefix(b"--").and_then(words::split).filter(|words| !words.is_empty());
            let Some(written) = written else {
                let reason = "a directive is written as --name value; a configuration file comes first".to_owned();
                let line = without_secrets(&String::from_utf8_lossy(flag));
                return Err(LoadError { origin: Origin::Flags, line, reason });
            };
            let may_lack_value = written.len() > 1 || written[0].eq_ignore_ascii_case(b"save");
            let is_flag = |(at, arg): (usize, &&[u8])| arg.starts_with(b"--") && (at > 0 || may_lack_value);
            let end = behind.iter().enumerate().position(is_flag).unwrap_or(behind.len());
            let (values, next) = behind.split_at(end);
            let mut words: Vec<&[u8]> = written.iter().map(Vec::as_slice).chain(values.iter().copied()).collect();
            let line = format!("--{}", String::from_utf8_lossy(&words.join(&b' ')));
            if may_lack_value && words.len() == 1 {
                words.push(b"");
            }
            self.directive(words[0], &words[1..], &Origin::Flags, &line)?;
            rest = next;
        }
        Ok(())
    }

    fn directive(&mut self, name: &[u8], values: &[&[u8]], origin: &Origin, line: &str) -> Result<(), LoadError> {
        let name = String::from_utf8_lossy(name);
        let param = param(&name);
        // An error must not repeat the value of a secret.
        let line = if param.is_some_and(|param| param.secret) { &format!("{name} ...") } else { line };
        let fail = |reason: String| LoadError { origin: origin.clone(), line: line.to_owned(), reason };
        let Some(param) = param else {
            return match (&*name.to_ascii_lowercase(), values) {
                ("include", [path]) => self.include(path, origin, line),
                ("rename-command", [from, to]) => {
                    Arc::make_mut(&mut self.settings.renames).rename(from, to).map_err(fail)
                }
                ("include" | "rename-command", _) => Err(fail("wrong number of arguments".to_owned())),
                ("user", [_, ..]) => {
                    // An error must not repeat passwords.
                    let shown = format!("user {} ...", String::from_utf8_lossy(values[0]));
                    self.user_lines.add(values, (origin.clone(), shown));
                    Ok(())
                }
                ("loadmodule", [path]) if refused::is_built_in(path) => Ok(()),
                ("loadmodule", [path, arguments @ ..]) => {
                    refused::check_module(path).map_err(fail)?;
                    self.settings.modules.push((path.to_vec(), arguments.iter().map(|word| word.to_vec()).collect()));
                    self.given.insert("loadmodule", (origin.clone(), line.to_owned()));
                    Ok(())
                }
                ("sentinel", [_, ..]) if self.defer_sentinel_line(values, origin) => Ok(()),
                (name, _) => Err(match name.split_once('=') {
                    Some((name, _)) => LoadError {
                        origin: origin.clone(),
                        line: without_secrets(line),
                        reason: format!("Bad directive: write a space after {name}, not '='"),
                    },
                    None => fail(refused::reason(name)),
                }),
            };
        };
        if values.is_empty() {
            return Err(fail("wrong number of arguments".to_owned()));
        }
        let values = self.with_earlier(param, param.spread(values));
        let values: Vec<&[u8]> = values.iter().map(Vec::as_slice).collect();
        param.set_words(&mut self.settings, &values).map_err(fail)?;
        self.given.insert(param.name, (origin.clone(), line.to_owned()));
        Ok(())
    }

    fn include(&mut self, path: &[u8], origin: &Origin, line: &str) -> Result<(), LoadError> {
        let found = self.included(path);
        if self.depth == INCLUDE_DEPTH_MAX || self.read + found.len() > FILES_MAX {
            let reason = "too many files include each other".to_owned();
            return Err(LoadError { origin: origin.clone(), line: line.to_owned(), reason });
        }
        self.depth += 1;
        for path in found {
            self.file(&path, Some((origin, line)))?;
        }
        self.depth -= 1;
        Ok(())
    }

    /// The files of an `include`. Redis changes into `dir` when it reads that directive, so a relative path that names
    /// nothing in the working directory starts there.
    fn included(&mut self, path: &[u8]) -> Vec<PathBuf> {
        let in_working_dir = files::included(self.files, "", path);
        if in_working_dir.is_empty() {
            self.warn_of_unreadable_folder(path);
        }
        let may_be_in_dir = self.given.contains_key("dir") && !path.starts_with(b"/") && path != b"-";
        if !may_be_in_dir {
            return in_working_dir;
        }
        let in_dir = files::included(self.files, &self.settings.dir, path);
        let read = |paths: &[PathBuf]| paths.iter().filter_map(|path| self.files.read(path).ok()).collect::<Vec<_>>();
        let texts_in_working_dir = read(&in_working_dir);
        let texts_in_dir = read(&in_dir);
        if texts_in_dir.is_empty() || texts_in_dir == texts_in_working_dir {
            return in_working_dir;
        }
        if texts_in_working_dir.is_empty() {
            return in_dir;
        }
        let path = String::from_utf8_lossy(path);
        self.notes.push(format!("include {path} was read in the working directory, NOT in dir as in Redis"));
        in_working_dir
    }

    fn warn_of_unreadable_folder(&mut self, pattern: &[u8]) {
        let folder = Path::new(OsStr::from_bytes(pattern)).parent();
        if let Some(Err(why)) = folder.map(|folder| self.files.list(folder))
            && why.kind() == io::ErrorKind::PermissionDenied
        {
            self.notes.push(format!("include {} has read NO file: {why}", String::from_utf8_lossy(pattern)));
        }
    }

    fn with_earlier(&mut self, param: &'static Param, values: Vec<&[u8]>) -> Vec<Vec<u8>> {
        let values = values.into_iter().map(<[u8]>::to_vec);
        if !param.is_cumulative {
            return values.collect();
        }
        let all = self.adding.entry(param.name).or_default();
        all.extend(values);
        all.clone()
    }

    pub(super) fn finish(mut self, file: Option<PathBuf>) -> Result<Loaded, LoadError> {
        let asked = self.settings.shard.appendfsync;
        let sets_durability = self.decide_durability();
        let durability_notice = (self.settings.shard.appendfsync != asked).then_some(APPENDFSYNC_IGNORED);
        let sets_appendonly = self.given.contains_key("appendonly");
        let sets_dir = self.given.contains_key("dir");
        self.check_proxy_only()?;
        if let Err((name, reason)) = self.settings.check() {
            let default = || (Origin::Defaults, name.to_owned());
            let (origin, line) = self.given.get(name).cloned().unwrap_or_else(default);
            return Err(LoadError { origin, line, reason });
        }
        self.define_users()?;
        let given = self.given.keys().filter_map(|name| param(name));
        let warnings = warnings::unsupported(&self.settings);
        let has_warning = |param: &Param| warnings.iter().any(|warning| warning.directive == param.name);
        let without_effect = given.filter(|param| param.is_set_without_effect(&self.settings) && !has_warning(param));
        let mut notes: Vec<String> = warnings.iter().map(Warning::line).collect();
        notes.extend(without_effect.map(|param| format!("{} {}", param.name, param.no_effect)));
        notes.extend(self.settings.notes());
        notes.append(&mut self.notes);
        Ok(Loaded {
            settings: self.settings,
            file,
            sets_durability,
            sets_appendonly,
            sets_dir,
            notes,
            durability_notice,
        })
    }

    /// For a proxy-only node: refuses `user` lines, and other values than the default for directives that do not apply.
    fn check_proxy_only(&mut self) -> Result<(), LoadError> {
        if !self.settings.is_proxy_only() {
            return Ok(());
        }
        let defaults = Settings::defaults();
        let is_set =
            |param: &Param| param.no_effect.is_empty() && param.value(&self.settings) != param.value(&defaults);
        let set = self.given.iter().filter(|(name, _)| param(name).is_none_or(is_set));
        let user = std::mem::take(&mut self.user_lines).first().map(|place| ("user", place));
        let mut all = set.map(|(name, place)| (*name, place.clone())).chain(user);
        let error = |(name, (origin, line))| Some(LoadError { origin, line, reason: proxy_only::refusal(name)? });
        all.find_map(error).map_or(Ok(()), Err)
    }

    /// Builds the users from the `user` lines or from the aclfile.
    fn define_users(&mut self) -> Result<(), LoadError> {
        let (settings, lines) = (&mut self.settings, std::mem::take(&mut self.user_lines));
        let fail = |(origin, line): (Origin, String), reason: String| LoadError { origin, line, reason };
        let (users, fingerprints) = if settings.aclfile.is_empty() {
            lines.define(settings.acl_pubsub_default).map_err(|(location, reason)| fail(location, reason))?
        } else if let Some(location) = lines.first() {
            return Err(fail(location, users::BOTH.to_owned()));
        } else if !self.reads_users {
            return Ok(());
        } else {
            let location =
                self.given.get("aclfile").cloned().unwrap_or_else(|| (Origin::Defaults, "aclfile".to_owned()));
            users::read_file(settings, self.files).map_err(|reason| fail(location, reason))?
        };
        settings.users = users.reconcile_requirepass(&settings.requirepass);
        settings.user_lines = fingerprints;
        Ok(())
    }

    /// Decides whether `appendfsync` applies, and returns true if it does. Many Redis configuration files contain
    /// `appendfsync everysec` together with `appendonly no`, where it has no effect. So it has no effect here either.
    fn decide_durability(&mut self) -> bool {
        let settings = &mut self.settings;
        let is_meant = settings.relaxed_durability || (settings.appendonly && self.given.contains_key("appendonly"));
        let is_relaxed = settings.shard.appendfsync != Fsync::Always;
        if is_relaxed && !is_meant {
            settings.shard.appendfsync = Fsync::Always;
        }
        settings.relaxed_durability = is_relaxed && is_meant;
        self.given.contains_key("appendfsync") && (is_meant || !is_relaxed)
    }
}
