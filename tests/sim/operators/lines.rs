//! The server lines that an operator writes.

use std::fmt;

/// The tens are its site, and the units its server ID: host 13 is another machine for server 3.
pub type Host = usize;

/// Production has the first two sites, and clones have the third.
pub const HOSTS: usize = 29;

pub fn id_of(host: Host) -> usize {
    host % 10
}

pub fn at_other_site(host: Host) -> Host {
    (host + 10) % 20
}

pub fn in_staging(host: Host) -> Host {
    20 + id_of(host)
}

pub fn without(hosts: &[Host], excluded: &[Host]) -> Vec<Host> {
    hosts.iter().copied().filter(|host| !excluded.contains(host)).collect()
}

/// What all configuration files of a history have in common.
#[derive(Debug, Clone, Copy, Default)]
pub struct Style {
    /// Each server has `0.0.0.0` in its own line.
    pub wildcard: bool,
    pub reconfig_enabled: bool,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Quorum {
    #[default]
    Majority,
    /// Each half of the voters is a group.
    Groups,
    Standalone,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Lines {
    pub voters: Vec<Host>,
    pub observers: Vec<Host>,
    pub quorum: Quorum,
    pub uses_names: bool,
}

impl Lines {
    pub fn of(voters: &[Host]) -> Self {
        Self { voters: voters.into(), ..Self::default() }
    }

    pub fn standalone(host: Host) -> Self {
        Self { quorum: Quorum::Standalone, ..Self::of(&[host]) }
    }

    pub fn hosts(&self) -> Vec<Host> {
        [&self.voters[..], &self.observers].concat()
    }

    pub fn host_with_id_of(&self, host: Host) -> Option<Host> {
        self.hosts().into_iter().find(|it| id_of(*it) == id_of(host))
    }

    pub fn moved(&self, target: impl Fn(Host) -> Host) -> Self {
        let moved = |hosts: &[Host]| hosts.iter().copied().map(&target).collect();
        Self { voters: moved(&self.voters), observers: moved(&self.observers), ..*self }
    }

    fn groups(&self) -> impl Iterator<Item = &[Host]> {
        let count = if self.quorum == Quorum::Groups { 2 } else { 1 };
        self.voters.chunks(self.voters.len().div_ceil(count))
    }

    pub fn is_quorum(&self, hosts: &[Host]) -> bool {
        self.groups().all(|group| 2 * without(group, hosts).len() < group.len())
    }

    /// The hosts of which any one may be down.
    pub fn dispensable(&self) -> Vec<Host> {
        let is_dispensable = |host: &Host| self.is_quorum(&without(&self.voters, &[*host]));
        self.hosts().into_iter().filter(is_dispensable).collect()
    }

    pub fn zoo_cfg(&self, own: Host, style: Style) -> String {
        let mut text = format!(
            "tickTime=2000\ninitLimit=10\nsyncLimit=5\ndataDir=/data\nclientPort=2181\n\
             reconfigEnabled={}\n",
            style.reconfig_enabled
        );
        if self.quorum == Quorum::Standalone {
            return text;
        }
        text += "standaloneEnabled=false\n";
        for host in self.hosts() {
            let address = match self.uses_names {
                _ if style.wildcard && host == own => "0.0.0.0".into(),
                true => format!("zoo{host}"),
                false => format!("10.0.0.{host}"),
            };
            let role = if self.voters.contains(&host) { "participant" } else { "observer" };
            text += &format!("server.{}={address}:2888:3888:{role}\n", id_of(host));
        }
        for (number, group) in (1..).zip(self.groups()).filter(|_| self.quorum == Quorum::Groups) {
            let ids = Vec::from_iter(group.iter().map(|host| id_of(*host).to_string()));
            text += &format!("group.{number}={}\n", ids.join(":"));
        }
        text
    }
}

impl fmt::Display for Lines {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?} {:?}", self.quorum, self.voters)?;
        if !self.observers.is_empty() {
            write!(f, " with observers {:?}", self.observers)?;
        }
        f.write_str(if self.uses_names { " by name" } else { "" })
    }
}
