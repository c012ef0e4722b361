//! The manifests of a set of modules, and the lookup of their commands.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use resp::Reply;

use super::manifest::{ModuleManifest, pack, unpack};
use crate::spec::Spec;
use crate::table::registry::{CommandName, register};

/// An immutable list of loaded modules without their code. Cheap to clone.
#[derive(Clone, Default)]
pub struct ModuleTable(Option<Arc<Contents>>);

struct Contents {
    manifests: Vec<ModuleManifest>,
    /// Each row, with the index of its module and its index in that module.
    rows: BTreeMap<&'static str, (&'static Spec, (usize, usize))>,
}

impl ModuleTable {
    /// Builds the table, and registers the rows of the commands.
    pub fn new(manifests: Vec<ModuleManifest>) -> Self {
        let mut rows = BTreeMap::new();
        for (module, manifest) in manifests.iter().enumerate() {
            for (index, spec) in manifest.commands.iter().map(register).enumerate() {
                rows.insert(spec.name, (spec, (module, index)));
            }
        }
        Self((!manifests.is_empty()).then(|| Arc::new(Contents { manifests, rows })))
    }

    /// Encodes the table, for a proxy-only node.
    pub fn encode(&self) -> Vec<u8> {
        pack(self.manifests().iter().map(ModuleManifest::encode))
    }

    /// Reads what [`Self::encode`] wrote.
    pub fn decode(encoded: &[u8]) -> Option<Self> {
        unpack(encoded)?.iter().map(|manifest| ModuleManifest::decode(manifest)).collect::<Option<_>>().map(Self::new)
    }

    /// The modules, in the order of their first load.
    pub fn manifests(&self) -> &[ModuleManifest] {
        self.0.as_ref().map_or(&[], |contents| &contents.manifests)
    }

    /// The names of all data types.
    pub fn types(&self) -> Vec<String> {
        self.manifests().iter().flat_map(|manifest| manifest.types.clone()).collect()
    }

    /// The rows of all commands.
    pub fn rows(&self) -> impl Iterator<Item = &'static Spec> {
        self.0.iter().flat_map(|contents| contents.rows.values()).map(|(spec, _)| *spec)
    }

    /// Looks up the row of a command. The lookup ignores case.
    pub fn lookup(&self, name: &[u8]) -> Option<&'static Spec> {
        Some(self.0.as_ref()?.rows.get(CommandName::new(name)?.as_str())?.0)
    }

    /// The index of a row's module in [`Self::manifests`], and of its command in that manifest.
    pub fn position(&self, spec: &Spec) -> Option<(usize, usize)> {
        Some(self.0.as_ref()?.rows.get(spec.name)?.1)
    }

    /// What MODULE LIST, HELLO and INFO show: the built-in modules, and then these.
    pub fn listed(&self) -> Vec<ModuleManifest> {
        let built_in = modules::listed().map(|(name, version)| ModuleManifest {
            name: name.to_owned(),
            version: version.into(),
            ..ModuleManifest::default()
        });
        built_in.chain(self.manifests().iter().cloned()).collect()
    }

    /// Writes the reply to MODULE LIST, which HELLO has too.
    pub fn write_list(&self, reply: &mut Reply) {
        let listed = self.listed();
        reply.array(listed.len());
        for module in listed {
            reply.map(4);
            reply.bulk("name");
            reply.bulk(module.name);
            reply.bulk("ver");
            reply.integer(module.version);
            reply.bulk("path");
            reply.bulk(module.path);
            reply.bulk("args");
            reply.array(module.arguments.len());
            module.arguments.iter().for_each(|argument| reply.bulk(argument));
        }
    }
}

impl PartialEq for ModuleTable {
    fn eq(&self, other: &Self) -> bool {
        self.manifests() == other.manifests()
    }
}

impl Eq for ModuleTable {}

impl fmt::Debug for ModuleTable {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.manifests().fmt(out)
    }
}
