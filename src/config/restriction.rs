//! The property of a setting that restricts access, and the refusal of a mistake in it. Pure.

/// How a setting restricts access. `T` is the group of settings that it belongs to. A setting
/// needs none if it restricts by default, and no mistake in its value can change that.
pub(super) struct Restriction<T> {
    pub by: By,
    /// Whether the server has something that the setting would restrict.
    pub applies: fn(&T) -> bool,
    pub remedy: Remedy,
}

/// The values that restrict.
#[derive(Clone, Copy)]
pub(super) enum By {
    Switch(bool),
    /// Any path, and any address but the wildcard.
    Text,
}

/// What it takes to enable a protection that has been off.
#[derive(Clone, Copy)]
pub(super) enum Remedy {
    Line,
    /// The line disables a feature. Releases of ZooKeeper differ in which words do that.
    Disable,
    /// Certificates that have been accepted so far may fail the check.
    Certificates,
    /// All members must change, by this procedure of the manual.
    Rolling(&'static str),
}

/// Why a setting has no effect.
#[derive(Clone, Copy)]
pub(super) enum Mistake {
    /// In its name or its value.
    Typo,
    /// It is a system property, but only the file can set it.
    NotInFile,
    /// It is a system property without `zookeeper.`.
    NoPrefix,
}

impl Mistake {
    /// The start of a sentence, up to the subject of its consequence.
    fn opening(self) -> &'static str {
        match self {
            Self::Typo => "Mistyped security setting: as written, it",
            Self::NotInFile => {
                "Misplaced security setting: it belongs in zoo.cfg. As a system property, it"
            }
            Self::NoPrefix => {
                "Misplaced security setting: outside zoo.cfg, it needs the prefix 'zookeeper.'. As \
                 written, it"
            }
        }
    }
}

impl<T> Restriction<T> {
    pub(super) const fn if_true(applies: fn(&T) -> bool) -> Self {
        Self { by: By::Switch(true), applies, remedy: Remedy::Line }
    }

    pub(super) const fn if_false(applies: fn(&T) -> bool) -> Self {
        Self { by: By::Switch(false), applies, remedy: Remedy::Disable }
    }

    pub(super) const fn if_set(applies: fn(&T) -> bool) -> Self {
        Self { by: By::Text, applies, remedy: Remedy::Line }
    }

    pub(super) const fn with(self, remedy: Remedy) -> Self {
        Self { remedy, ..self }
    }
}

/// Why a setting with a mistake is refused. `line` is the form that gives the protection.
pub(super) fn refusal(mistake: Mistake, line: &str, remedy: Remedy) -> String {
    let opening = mistake.opening();
    let put = format!("put exactly {line} on a line of zoo.cfg");
    let action = match remedy {
        Remedy::Line => put,
        Remedy::Disable => {
            return format!(
                "{opening} leaves this feature enabled. To disable it, {put}. Otherwise, remove \
                 the setting"
            );
        }
        Remedy::Certificates => {
            format!("make sure that all certificates pass the check, and {put}")
        }
        Remedy::Rolling(procedure) => format!(
            "remove it too, and then follow the rolling restarts of {procedure} in the manual. \
             Setting {line} on one member alone can take it out of the ensemble"
        ),
    };
    format!(
        "{opening} has no effect, so this protection has been off so far. To run without it, \
         remove the setting. To enable it, {action}"
    )
}
