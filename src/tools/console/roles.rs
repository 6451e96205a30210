//! Keeps the names of roles out of diagnostics, because health checks search a command's output for
//! them. Pure.

use crate::server::logging::one_line;

const ROLES: [&str; 4] = ["leader", "follower", "observer", "standalone"];
/// The phrases of alerts that name a role, and what is printed instead.
const REWORDINGS: [(&str, &str); 3] = [
    ("No leader", "No quorum"),
    (" the leader", " the elected server"),
    (" a leader", " an elected server"),
];

/// One line without the name of a role. The text may come from a server of any release, or quote a
/// path, so any name that remains gets a `?`, which a shell still expands to the right path.
pub fn diagnostic(text: impl ToString) -> String {
    let mut text = one_line(text.to_string());
    for (phrase, replacement) in REWORDINGS {
        text = text.replace(phrase, replacement);
    }
    let lowercase = text.to_ascii_lowercase();
    for (start, _) in ROLES.iter().flat_map(|role| lowercase.match_indices(role)) {
        text.replace_range(start + 1..start + 2, "?");
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_diagnostic_names_no_role() {
        for (text, expected) in [
            ("No leader for 5 s", "No quorum for 5 s"),
            (
                "The sync with the leader has stalled",
                "The sync with the elected server has stalled",
            ),
            ("Follower is lagging; NEWLEADER", "F?llower is lagging; NEWL?ADER"),
            ("/İ/standalone/observer1/observer2", "/İ/s?andalone/o?server1/o?server2"),
        ] {
            assert_eq!(diagnostic(text), expected);
        }
    }
}
