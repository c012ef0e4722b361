//! The values of `hold-formats`, which keeps the way back to an earlier release open.

/// The release whose formats the cluster keeps. The variants are in the order of the directive's values.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum HoldFormats {
    /// `yes`: the formats of 0.1.0.
    First,
    /// None: the cluster writes what all its nodes read.
    #[default]
    No,
    /// The formats of 0.3.0.
    V0_3,
}

impl HoldFormats {
    pub(crate) const ALL: [Self; 3] = [Self::First, Self::No, Self::V0_3];

    /// Whether the formats of 0.1.0 are held.
    pub fn is_first(self) -> bool {
        self == Self::First
    }
}
