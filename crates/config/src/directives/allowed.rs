//! The directives that permit dangerous commands, which could harm the node or its machine.

use crate::params::{DirectiveScope, Param, ParamKind};

/// Which clients are permitted. The variants are in the order of the directives' values.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Allowed {
    /// Nobody.
    #[default]
    No,
    /// Every client.
    Yes,
    /// Clients on loopback.
    Local,
}

impl Allowed {
    const WORDS: &[&str] = &["no", "yes", "local"];
    const ALL: [Self; 3] = [Self::No, Self::Yes, Self::Local];

    /// Whether a client is permitted. `is_local`: the client connects from this machine.
    pub fn to(self, is_local: bool) -> bool {
        self == Self::Yes || self == Self::Local && is_local
    }
}

pub(crate) const DEBUG_COMMAND: Param = Param::new(
    "enable-debug-command",
    DirectiveScope::Node,
    ParamKind::Choice {
        words: Allowed::WORDS,
        get: |s| s.enable_debug_command as usize,
        set: |s, v| s.enable_debug_command = Allowed::ALL[v],
    },
    "no",
    "Who may use DEBUG: nobody, every client, or clients on loopback.",
)
.fixed();

pub(crate) const MODULE_COMMAND: Param = Param::new(
    "enable-module-command",
    DirectiveScope::Node,
    ParamKind::Choice {
        words: Allowed::WORDS,
        get: |s| s.enable_module_command as usize,
        set: |s, v| s.enable_module_command = Allowed::ALL[v],
    },
    "no",
    "Who may load and unload modules: nobody, every client, or clients on loopback.",
)
.fixed();

pub(crate) const PROTECTED_CONFIGS: Param = Param::new(
    "enable-protected-configs",
    DirectiveScope::Node,
    ParamKind::Choice {
        words: Allowed::WORDS,
        get: |s| s.enable_protected_configs as usize,
        set: |s, v| s.enable_protected_configs = Allowed::ALL[v],
    },
    "no",
    "Who may change protected directives (those that name files): nobody, every client, or clients on loopback.",
)
.fixed();
