//! Which seeds a run has, and whether their failures fail it.

use std::ops::Range;

/// The accepted share of histories that exceed a relative bound of the differential check.
const RELATIVE_RATE: f64 = 1.0 / 2_000.0;
/// How often a run may fail by chance at that rate.
const FALSE_ALARMS: f64 = 0.001;

#[derive(Debug)]
pub struct Failure {
    pub seed: u64,
    pub message: String,
    /// It counts only towards [`RELATIVE_RATE`].
    pub is_tolerable: bool,
}

/// Whether a run of this many histories passes.
pub fn passes(failures: &[Failure], histories: u64) -> bool {
    failures.iter().all(|it| it.is_tolerable) && failures.len() <= tolerated(histories)
}

/// A quantile of the Poisson distribution, so that short runs and shards fail no more often by
/// chance than long ones.
pub fn tolerated(histories: u64) -> usize {
    let mean = histories as f64 * RELATIVE_RATE;
    // As a logarithm, since the first terms of a very long run underflow.
    let mut term = -mean;
    let (mut count, mut probability) = (0, term.exp());
    while probability < 1.0 - FALSE_ALARMS {
        count += 1;
        term += (mean / count as f64).ln();
        probability += term.exp();
    }
    count
}

/// Part `I/N` of the seeds. They are consecutive, because some knobs depend on a seed's remainder.
pub fn shard(seeds: Range<u64>, part: &str) -> Option<Range<u64>> {
    let (index, parts) = part.split_once('/')?;
    let (index, parts): (u64, u64) = (index.parse().ok()?, parts.parse().ok()?);
    let end_of = |index| seeds.start + (seeds.end - seeds.start) * index / parts;
    (1..=parts).contains(&index).then(|| end_of(index - 1)..end_of(index))
}

#[test]
fn shards_have_each_seed_once() {
    for parts in [1, 2, 7, 200] {
        let seeds = (1..=parts).flat_map(|i| shard(17..142, &format!("{i}/{parts}")).unwrap());
        assert!(seeds.eq(17..142), "{parts} parts");
    }
    for part in ["0/4", "5/4", "1/0", "1", "a/b"] {
        assert_eq!(shard(0..100, part), None, "{part}");
    }
}

#[test]
fn only_rare_failures_of_relative_bounds_are_tolerated() {
    let failures = |count, is_tolerable| {
        Vec::from_iter((0..count).map(|seed| Failure { seed, message: "".into(), is_tolerable }))
    };
    assert!(passes(&failures(15, true), 12_500));
    assert!(!passes(&failures(16, true), 12_500));
    assert!(!passes(&failures(1, false), 12_500));
    // `SIM_SEED` must show the trace.
    assert!(!passes(&failures(1, true), 1));
}
