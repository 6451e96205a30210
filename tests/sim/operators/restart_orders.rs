//! Every order in which an operator can restart the members to add or remove voters by server
//! lines. Each seed is one order, with its own timing.

use super::Operator;
use super::lines::{Host, Lines, without};
use crate::coverage::Coverage;
use crate::world::SECOND;

/// The first seed of these histories. Those with random procedures end before it.
pub const SEEDS: u64 = 5_950_000_000;

/// The number of voters before and after.
const EDITS: [(usize, usize); 6] = [(3, 4), (3, 5), (5, 6), (4, 3), (5, 3), (6, 5)];
/// A prime, so that consecutive seeds visit every order once, and a few of them are a fair sample.
const STRIDE: u64 = 7_919;

struct Rollout {
    before: Vec<Host>,
    after: Vec<Host>,
    dead: Vec<Host>,
    /// The members that stay and are not dead.
    order: Vec<Host>,
    /// After this many restarts, the new voters start, or the removed ones stop.
    moment: usize,
}

fn permutations(hosts: &[Host]) -> Vec<Vec<Host>> {
    if hosts.is_empty() {
        return vec![Vec::new()];
    }
    let beginning_with = |first: &Host| {
        let rests = permutations(&without(hosts, &[*first]));
        Vec::from_iter(rests.iter().map(|rest| [&[*first], &rest[..]].concat()))
    };
    hosts.iter().flat_map(beginning_with).collect()
}

fn rollouts() -> Vec<Rollout> {
    let mut all = Vec::new();
    for (from, to) in EDITS {
        let [before, after, kept] = [from, to, from.min(to)].map(|n| Vec::from_iter(1..=n));
        for set in 0..1 << kept.len() {
            let dead = Vec::from_iter((1..=kept.len()).filter(|host| set >> (host - 1) & 1 == 1));
            if 2 * dead.len() >= kept.len() {
                continue;
            }
            for order in permutations(&without(&kept, &dead)) {
                all.extend((0..=order.len()).map(|moment| Rollout {
                    before: before.clone(),
                    after: after.clone(),
                    dead: dead.clone(),
                    order: order.clone(),
                    moment,
                }));
            }
        }
    }
    all
}

/// So many consecutive seeds have each order once.
pub fn count() -> u64 {
    rollouts().len() as u64
}

impl Operator {
    pub(super) fn run_restart_order(mut self, seed: u64) -> Coverage {
        let mut all = rollouts();
        let index = (seed - SEEDS) * STRIDE % all.len() as u64;
        let Rollout { before, after, dead, order, moment } = all.swap_remove(index as usize);
        let (lines, mut running) = (Lines::of(&after), without(&before, &dead));
        self.install(&Lines::of(&before));
        self.kill(&dead);
        self.check(&running);
        for step in 0..=order.len() {
            if step == moment {
                let added = without(&after, &before);
                self.stop(&without(&before, &after));
                self.configure(&added, &lines);
                self.start(&added);
                running = [&order[..], &added].concat();
                self.world.wait(2 * SECOND);
                self.require_service_if_possible(&running);
            }
            if let Some(host) = order.get(step) {
                self.restart_with(&lines, *host, &running);
            }
        }
        self.check(&running);
        self.configure(&dead, &lines);
        self.serve(&dead);
        self.world.coverage
    }
}
