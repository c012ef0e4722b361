//! Libraries of functions, and the set of them that a shard has.
//!
//! A set of libraries is immutable: each change makes a new set, which shares the libraries themselves. As in Valkey,
//! library names are case-sensitive and function names are not. No two libraries of a set have a function with the same
//! name.

use resp::ErrorLine;

use crate::header::ScriptFlags;
use crate::run::Dialect;
use std::collections::BTreeMap;
use std::sync::Arc;

/// A library that FUNCTION LOAD has loaded.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Library {
    /// The name in the library's `#!` line.
    pub name: String,
    /// The library's source code, including its `#!` line.
    pub code: Vec<u8>,
    /// The functions that the library registered, sorted by name.
    pub functions: Vec<Function>,
    /// Pins the library to one dialect. It is set if the library does not load in the same way in both dialects. A
    /// release without [`Dialect::V2`] cannot read a library that is pinned to V2.
    pub only_dialect: Option<Dialect>,
    /// Whether a call may change something that a later call sees. If not, [`Run::keeps_variables`] has no effect.
    ///
    /// [`Run::keeps_variables`]: crate::Run::keeps_variables
    pub has_variables: bool,
}

/// A function that FCALL can call.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Function {
    /// The name that it was registered with.
    pub name: String,
    /// The description that FUNCTION LIST shows.
    pub description: Option<String>,
    /// The function's flags.
    pub flags: ScriptFlags,
}

/// An immutable set of libraries. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub struct Libraries(Arc<Set>);

#[derive(Clone, Debug, Default)]
struct Set {
    libraries: BTreeMap<String, Arc<Library>>,
    /// Maps a function's name in lower case to its library and its index in that library.
    functions: BTreeMap<Vec<u8>, (Arc<Library>, usize)>,
}

/// What FUNCTION RESTORE does with the libraries that exist.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum RestorePolicy {
    /// Existing libraries stay. It is an error if a restored library has the same name.
    #[default]
    Append,
    /// Existing libraries stay, unless a restored library with the same name replaces them.
    Replace,
    /// Existing libraries are deleted.
    Flush,
}

impl Libraries {
    /// The libraries, sorted by name.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = &Library> {
        self.0.libraries.values().map(Arc::as_ref)
    }

    /// The library with this name.
    pub fn get(&self, name: &str) -> Option<&Library> {
        self.0.libraries.get(name).map(Arc::as_ref)
    }

    /// The function with this name, ignoring case, and its library.
    pub fn function(&self, name: &[u8]) -> Option<(&Library, &Function)> {
        self.find(name).map(|(library, function)| (library.as_ref(), function))
    }

    pub(crate) fn find(&self, name: &[u8]) -> Option<(&Arc<Library>, &Function)> {
        let (library, index) = match self.0.functions.get(name) {
            Some(found) => found,
            None => self.0.functions.get(&name.to_ascii_lowercase())?,
        };
        Some((library, &library.functions[*index]))
    }

    /// How many functions the libraries have.
    pub fn functions_count(&self) -> usize {
        self.0.functions.len()
    }

    /// Returns a new set with this library added, for FUNCTION LOAD. With `replace`, it replaces an existing library of
    /// the same name.
    ///
    /// # Errors
    ///
    /// Valkey's error if the library or one of its functions exists.
    pub fn with(&self, library: Library, replace: bool) -> Result<Self, ErrorLine> {
        if !replace && self.get(&library.name).is_some() {
            return Err(ErrorLine::err(format!("Library '{}' already exists", library.name)));
        }
        self.merged(vec![library])
    }

    /// Returns a new set without this library, for FUNCTION DELETE.
    ///
    /// # Errors
    ///
    /// Valkey's error if there is no such library.
    pub fn without(&self, name: &str) -> Result<Self, ErrorLine> {
        let mut set = Set::clone(&self.0);
        let library = set.libraries.remove(name).ok_or("ERR Library not found")?;
        set.forget_functions(&library);
        Ok(Self(Arc::new(set)))
    }

    /// Returns the set that results from FUNCTION RESTORE.
    ///
    /// # Errors
    ///
    /// Valkey's error if a restored library or function has an existing name that may not be replaced.
    pub fn restored(&self, libraries: Vec<Library>, policy: RestorePolicy) -> Result<Self, ErrorLine> {
        if policy == RestorePolicy::Flush {
            return Self::default().merged(libraries);
        }
        let taken = libraries.iter().find(|library| self.get(&library.name).is_some());
        match taken.filter(|_| policy == RestorePolicy::Append) {
            Some(library) => Err(ErrorLine::err(format!("Library {} already exists", library.name))),
            None => self.merged(libraries),
        }
    }

    /// Returns a new set with these libraries added. They replace existing libraries of the same names.
    fn merged(&self, libraries: Vec<Library>) -> Result<Self, ErrorLine> {
        let mut set = Set::clone(&self.0);
        for library in &libraries {
            if let Some(old) = set.libraries.remove(&library.name) {
                set.forget_functions(&old);
            }
        }
        for library in libraries {
            let library = Arc::new(library);
            for (index, function) in library.functions.iter().enumerate() {
                let name = function.name.to_ascii_lowercase().into_bytes();
                if set.functions.insert(name, (Arc::clone(&library), index)).is_some() {
                    return Err(ErrorLine::err(format!("Function {} already exists", function.name)));
                }
            }
            set.libraries.insert(library.name.clone(), library);
        }
        Ok(Self(Arc::new(set)))
    }
}

impl Set {
    fn forget_functions(&mut self, library: &Library) {
        for function in &library.functions {
            self.functions.remove(function.name.to_ascii_lowercase().as_bytes());
        }
    }
}

impl PartialEq for Libraries {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0) || self.0.libraries == other.0.libraries
    }
}

impl Eq for Libraries {}

#[cfg(test)]
mod tests {
    use super::*;

    fn library(name: &str, functions: &[&str]) -> Library {
        let function =
            |name: &&str| Function { name: (*name).to_owned(), description: None, flags: ScriptFlags::default() };
        let functions = functions.iter().map(function).collect();
        Library { name: name.to_owned(), code: Vec::new(), functions, only_dialect: None, has_variables: false }
    }

    fn names(libraries: &Libraries) -> Vec<&str> {
        libraries.iter().map(|library| library.name.as_str()).collect()
    }

    #[test]
    fn a_set_finds_functions_in_any_case() {
        let set = Libraries::default().with(library("one", &["Alpha", "beta"]), false).unwrap();
        let (found, function) = set.function(b"ALPHA").unwrap();
        assert_eq!((found.name.as_str(), function.name.as_str()), ("one", "Alpha"));
        assert!(set.function(b"gamma").is_none() && set.get("ONE").is_none());
        assert_eq!(set.functions_count(), 2);
    }

    #[test]
    fn names_are_taken_once() {
        let set = Libraries::default().with(library("one", &["a", "b"]), false).unwrap();
        let taken = set.with(library("one", &["c"]), false).unwrap_err().to_string();
        assert_eq!(taken, "ERR Library 'one' already exists");
        let taken = set.with(library("two", &["B"]), false).unwrap_err().to_string();
        assert_eq!(taken, "ERR Function B already exists");
        let replaced = set.with(library("one", &["b", "c"]), true).unwrap();
        assert!(replaced.function(b"a").is_none() && replaced.function(b"c").is_some());
        assert!(set.function(b"a").is_some(), "the older set is as it was");
        assert_eq!(set.without("two").unwrap_err().to_string(), "ERR Library not found");
        assert_eq!(replaced.without("one").unwrap(), Libraries::default());
    }

    #[test]
    fn a_restore_appends_replaces_or_flushes() {
        let set = Libraries::default().with(library("one", &["a"]), false).unwrap();
        let set = set.with(library("two", &["b"]), false).unwrap();
        let new = || vec![library("one", &["c"]), library("three", &["d"])];
        let taken = set.restored(new(), RestorePolicy::Append).unwrap_err().to_string();
        assert_eq!(taken, "ERR Library one already exists");
        assert_eq!(names(&set.restored(new(), RestorePolicy::Replace).unwrap()), ["one", "three", "two"]);
        assert_eq!(names(&set.restored(new(), RestorePolicy::Flush).unwrap()), ["one", "three"]);
        let clash = set.restored(vec![library("three", &["b"])], RestorePolicy::Replace).unwrap_err().to_string();
        assert_eq!(clash, "ERR Function b already exists");
    }
}
