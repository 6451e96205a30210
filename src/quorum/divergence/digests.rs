//! Decides what a digest from a master shows about a learner's tree. That depends on where the
//! digest comes from. [`judge`] is the table in "Digests" of `PROTOCOL.md`.

/// Where a master's digest comes from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Origin {
    /// The master's tree has computed or verified it. It comes with DIFF or TRUNC.
    Tree,
    /// It comes with DIFF or TRUNC, from the master's log. The learner has logged it too, so the
    /// histories meet, but a diverged leader may have predicted it for both.
    SharedLog { tree_follows: bool },
    /// An IronKeeper leader passes on a transaction of an earlier epoch, whoever predicted it.
    EarlierEpoch,
    /// An IronKeeper leader has predicted it for a transaction of its own.
    Prediction,
    /// It came with a transaction under a Java leader, which sends no other digest. Java predicts
    /// wrongly for some requests, and keeps the error until no write is outstanding.
    JavaPrediction { is_confirmed: bool, is_new_difference: bool },
}

/// How a master's digest relates to the learner's at the same zxid.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Comparison {
    Equal,
    Different,
    /// Java's charset explains the difference, or may do so.
    OtherCharset,
    /// The learner has no digest of that version for that zxid.
    Impossible,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// The trees are equal, which clears earlier mismatches.
    Agrees,
    /// The learner must leave this leader: see [`super::Remedy`].
    Diverged,
    /// The digest of the master's tree decides, at the end of the DIFF.
    AwaitsTree,
    /// It neither proves nor clears a mismatch.
    Inconclusive,
}

pub(crate) fn judge(origin: Origin, comparison: Comparison) -> Verdict {
    use Comparison::{Different, Equal, Impossible, OtherCharset};
    match (origin, comparison) {
        (Origin::EarlierEpoch, _) | (_, Impossible) => Verdict::Inconclusive,
        (_, Equal) => Verdict::Agrees,
        (Origin::SharedLog { tree_follows: true }, _) => Verdict::AwaitsTree,
        (_, OtherCharset) => Verdict::Inconclusive,
        (Origin::JavaPrediction { is_confirmed: true, .. }, _) => Verdict::Inconclusive,
        (Origin::JavaPrediction { is_new_difference: true, .. }, _) => Verdict::Inconclusive,
        (_, Different) => Verdict::Diverged,
    }
}

#[cfg(test)]
mod tests {
    use super::Comparison::{Different, Equal, Impossible, OtherCharset};
    use super::Verdict::{Agrees, AwaitsTree, Diverged, Inconclusive};
    use super::*;

    #[test]
    fn the_table() {
        let shared = |tree_follows| Origin::SharedLog { tree_follows };
        let java = |is_confirmed, is_new_difference| Origin::JavaPrediction {
            is_confirmed,
            is_new_difference,
        };
        for (origin, [if_equal, if_different, if_other_charset]) in [
            (Origin::Tree, [Agrees, Diverged, Inconclusive]),
            (shared(true), [Agrees, AwaitsTree, AwaitsTree]),
            (shared(false), [Agrees, Diverged, Inconclusive]),
            (Origin::EarlierEpoch, [Inconclusive; 3]),
            (Origin::Prediction, [Agrees, Diverged, Inconclusive]),
            (java(true, false), [Agrees, Inconclusive, Inconclusive]),
            (java(true, true), [Agrees, Inconclusive, Inconclusive]),
            (java(false, true), [Agrees, Inconclusive, Inconclusive]),
            (java(false, false), [Agrees, Diverged, Inconclusive]),
        ] {
            let verdicts = [Equal, Different, OtherCharset, Impossible].map(|it| judge(origin, it));
            let expected = [if_equal, if_different, if_other_charset, Inconclusive];
            assert_eq!(verdicts, expected, "{origin:?}");
        }
    }
}
