//! The key and the path that a command names, and the errors about them. The texts are Redis's.

use keyspace::{Context, Keyspace};
use module_api::{Args, Error, Outcome};

use crate::document::Document;
use crate::limits::Budget;
use crate::path::{self, Dialect, Path};
use crate::value::Value;

pub(super) const NO_KEY: &str = "ERR could not perform this operation on a key that doesn't exist";
pub(super) const NO_PATH: &str = "ERR Path does not exist";
pub(super) const OTHER_TYPE: &str = "Existing key has wrong Redis type";

/// The error for a legacy path that has no match of the right type.
pub(super) fn no_path_or(what: &str) -> Error {
    Error::new(format!("{NO_PATH} or {what}"))
}

pub(super) fn wrong_type(expected: &str) -> Error {
    Error::new(format!("WRONGTYPE wrong type of path value - expected {expected}"))
}

#[derive(Clone, Copy)]
pub(super) struct Target<'a> {
    pub(super) key: &'a [u8],
    pub(super) path: Path<'a>,
}

impl<'a> Target<'a> {
    /// Takes the key, and the path if there is one.
    pub(super) fn parse(args: &mut Args<'a>) -> Outcome<Self> {
        Ok(Self { key: args.bytes()?, path: if args.is_empty() { Path::DEFAULT } else { Path(args.text()?) } })
    }

    /// Selects the values at the path, and passes them to `answer`; `None` if there is no such key. For a legacy path,
    /// only the first value is passed.
    pub(super) fn read(
        self,
        keyspace: &Keyspace,
        context: &Context,
        answer: impl FnOnce(Option<&[Value<'_>]>, &mut Budget) -> Outcome,
    ) -> Outcome {
        let Some(root) = root(keyspace, context, self.key)? else { return answer(None, &mut Budget::for_document(0)) };
        let (selectors, mut budget) = (self.path.parse(Dialect::of(context))?, Budget::for_read(root.size(), context));
        let mut values = path::values(&selectors, root, &mut budget)?;
        if self.path.is_legacy() {
            values.truncate(1);
        }
        answer(Some(&values), &mut budget)
    }
}

/// The root of the document at a key.
pub(super) fn root<'a>(keyspace: &'a Keyspace, context: &Context, key: &[u8]) -> Outcome<Option<Value<'a>>> {
    let document = keyspace.read_module::<Document>(context, key).map_err(|_| OTHER_TYPE)?;
    Ok(document.map(|document| document.root.value()))
}
