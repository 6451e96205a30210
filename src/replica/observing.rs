//! Chooses a learner's master, and when to connect to it. With `observerMasterPort`, an observer
//! tries the followers in rounds of random order, and the leader if none of them serves it.
//! Otherwise the master is the leader. Java: `QuorumPeer.findLearnerMaster`,
//! `Observer.waitForReconnectDelay`.

mod observer_master;

use super::membership::Membership;
use super::settings::ReplicaSettings;
use crate::config::PeerAddress;

/// The server to sync from.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Master {
    pub sid: i64,
    pub addresses: Vec<PeerAddress>,
    /// How long to wait before connecting, ms.
    pub delay: i64,
}

/// An observer tries the leader only at the end of every third round. A round can fail just because
/// the followers have not synced yet, and they are meant to spare the leader this load.
const ROUNDS_TO_LEADER: u32 = 3;

/// An observer's progress through the possible masters.
#[derive(Debug, Default)]
pub(super) struct MasterChoice {
    /// The servers that are left in this round, the next one last; `None` is the leader.
    untried: Vec<Option<i64>>,
    /// Rounds begun since this observer was served last.
    rounds: u32,
    /// The master that last served this observer.
    last: Option<i64>,
}

impl MasterChoice {
    /// The master to try next under this leader; `None` if the configuration does not have it.
    pub fn find_master(
        &mut self,
        leader: i64,
        observer: bool,
        settings: &ReplicaSettings,
        membership: &Membership,
        random: u64,
    ) -> Option<Master> {
        // An observer that is about to become a voter connects to the leader, which may need it for
        // a quorum. No follower would serve it until then.
        let is_promoted = membership.is_proposed_voter(settings.my_id);
        let settings = settings.observers;
        let port = settings.master_port.filter(|_| observer && !is_promoted);
        let waits = observer && (port.is_none() || self.has_failed_round());
        let delay = if waits { random_delay(settings.reconnect_delay_ms, random) } else { 0 };
        if let Some(port) = port {
            let voters = membership.committed().participants().map(|spec| spec.id);
            let followers: Vec<i64> = voters.filter(|sid| *sid != leader).collect();
            if let Some(sid) = self.next(&followers, random) {
                let spec = membership.server(sid)?;
                let at_port = |a: &PeerAddress| PeerAddress { quorum_port: port, ..a.clone() };
                let addresses = spec.addresses.iter().map(at_port).collect();
                return Some(Master { sid, addresses, delay });
            }
        }
        let addresses = membership.server(leader)?.addresses.clone();
        Some(Master { sid: leader, addresses, delay })
    }

    /// The next server to try: one of these followers, or `None` for the leader.
    fn next(&mut self, followers: &[i64], random: u64) -> Option<i64> {
        loop {
            match self.untried.pop() {
                Some(Some(sid)) if !followers.contains(&sid) => {}
                Some(choice) => return choice,
                None => self.begin_round(followers, random),
            }
        }
    }

    fn begin_round(&mut self, followers: &[i64], random: u64) {
        self.rounds += 1;
        let mut round = followers.to_vec();
        shuffle(&mut round, random);
        // The master that has just been lost is tried last.
        round.sort_by_key(|sid| Some(*sid) != self.last);
        let leader = round.is_empty() || self.rounds.is_multiple_of(ROUNDS_TO_LEADER);
        self.untried = leader.then_some(None).into_iter().collect();
        self.untried.extend(round.into_iter().map(Some));
    }

    /// Whether a round has failed, and the next attempt begins another.
    fn has_failed_round(&self) -> bool {
        self.untried.is_empty() && self.rounds > 0
    }

    /// Records that `master` serves this observer.
    pub fn found(&mut self, master: i64) {
        *self = Self { last: Some(master), ..Self::default() };
    }
}

/// A Fisher-Yates shuffle.
fn shuffle(list: &mut [i64], mut random: u64) {
    for n in (1..list.len()).rev() {
        let choices = n as u64 + 1;
        list.swap(n, (random % choices) as usize);
        random /= choices;
    }
}

/// A random delay below `most_ms`.
pub(super) fn random_delay(most_ms: i64, random: u64) -> i64 {
    if most_ms > 0 { (random % most_ms as u64) as i64 } else { 0 }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_followers_in_all_orders_and_the_leader_in_every_third_round() {
        let mut choice = MasterChoice::default();
        let mut orders = std::collections::BTreeSet::new();
        for random in 0..300 {
            assert_eq!(choice.has_failed_round(), random > 0, "a delay behind each round in vain");
            let mut order = [0; 3].map(|_| choice.next(&[1, 2, 3], random).unwrap());
            orders.insert(order);
            order.sort_unstable();
            assert_eq!(order, [1, 2, 3]);
            if random % 3 == 2 {
                assert_eq!(choice.next(&[1, 2, 3], random), None);
            }
        }
        assert_eq!(orders.len(), 6, "all orders occur: {orders:?}");
    }

    #[test]
    fn a_master_that_is_lost_comes_last() {
        let mut choice = MasterChoice::default();
        for random in 0..100 {
            choice.next(&[1, 2, 3], random);
            choice.found(2);
            assert!(!choice.has_failed_round());
            let order = [0; 3].map(|_| choice.next(&[1, 2, 3], random).unwrap());
            assert_eq!(order[2], 2);
        }
    }

    #[test]
    fn who_leads_or_votes_no_more_is_left_out() {
        let mut choice = MasterChoice::default();
        let first = choice.next(&[1, 2, 3], 7).unwrap();
        assert_eq!(choice.next(&[first], 7), Some(first), "of the next round");
        assert_eq!(choice.next(&[], 7), None, "there is nobody but the leader");
    }

    #[test]
    fn delays_stay_below_their_limit() {
        assert!((0..1_000).all(|random| (0..200).contains(&random_delay(200, random))));
        assert_eq!((random_delay(0, 7), random_delay(-1, 7)), (0, 0));
    }
}
