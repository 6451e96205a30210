//! What a server reports about the other members. Pure.

use crate::admin::Json;

/// A leader hears from each learner at least twice per tick, which is 2 s by default.
const MAX_SILENCE_MS: i64 = 2_000;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Testimony {
    pub is_leader: bool,
    pub is_follower: bool,
    /// The ids and hosts of the members that it has lost. Only IronKeeper's AdminServer names them.
    pub down: Option<Vec<(i64, String)>>,
    /// Of a leader.
    pub synced_followers: Option<usize>,
}

impl Testimony {
    fn of_mode(mode: Option<&str>) -> Self {
        let (is_leader, is_follower) = (mode == Some("leader"), mode == Some("follower"));
        Self { is_leader, is_follower, ..Self::default() }
    }

    /// From the data of the status page.
    pub fn of_overview(overview: &Json) -> Self {
        let members = overview.at("members").items();
        let is_down = |member: &&Json| {
            matches!(member.at("does").as_str(), Some("unreachable" | "not following"))
                || member.at("heard_ms").as_i64() >= Some(MAX_SILENCE_MS)
        };
        let name = |it: &Json| Some((it.at("id").as_i64()?, it.at("host").as_str()?.to_owned()));
        let down: Vec<_> = members.iter().filter(is_down).filter_map(name).collect();
        // A server that has lost most of the others is probably cut off itself.
        if 2 * down.len() > members.len() {
            return Self::default();
        }
        let own = members.iter().find(|it| it.at("is_me").is_true());
        Self { down: Some(down), ..Self::of_mode(own.and_then(|it| it.at("does").as_str())) }
    }

    /// From the AdminServer command `monitor`.
    pub fn of_monitor(metrics: &Json) -> Self {
        let count = metrics.at("synced_followers").as_i64().and_then(|it| it.try_into().ok());
        Self { synced_followers: count, ..Self::of_mode(metrics.at("server_state").as_str()) }
    }

    /// From the responses to `srvr` and `mntr`.
    pub fn of_words(text: &str) -> Self {
        let field = |name| text.lines().find_map(|line| line.strip_prefix(name)).map(str::trim);
        let count = field("zk_synced_followers").and_then(|it| it.parse().ok());
        Self { synced_followers: count, ..Self::of_mode(field("Mode: ")) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_leader_names_the_members_that_it_has_lost_unless_it_is_cut_off() {
        let down = |others: [(&str, i64); 2]| {
            let member = |id: i64, (does, heard): (&str, i64)| {
                let (host, is_me) = (("host", "h".into()), ("is_me", (id == 1).into()));
                let state = [("id", id.into()), ("does", does.into()), ("heard_ms", heard.into())];
                Json::object(state.into_iter().chain([host, is_me]))
            };
            let members = [member(1, ("leader", 0)), member(2, others[0]), member(3, others[1])];
            let overview = Json::object([("members", Json::list(members))]);
            let down = Testimony::of_overview(&overview).down?;
            Some(Vec::from_iter(down.iter().map(|(id, _)| *id)))
        };
        assert_eq!(down([("follower", 1_100), ("syncing", 0)]), Some(vec![]));
        assert_eq!(down([("follower", 2_000), ("follower", 0)]), Some(vec![2]));
        assert_eq!(down([("follower", 0), ("not following", 0)]), Some(vec![3]));
        assert_eq!(down([("follower", 5_000), ("unreachable", 0)]), None);
    }
}
