//! Runs the lines of `harness/scripted_clients.py` through the client library, and prints one line
//! for each. `java/Scripted.java` does the same through Apache's client.

use std::collections::{BTreeMap, VecDeque};
use std::io::stdin;
use std::sync::mpsc::{Receiver, channel};
use std::time::Duration;

use ironkeeper::client::multi::{Op, OpResult};
use ironkeeper::client::security::Security;
use ironkeeper::client::{AddWatchMode, Client, Create, Error, Result, Ticket, WatchedEvent};
use ironkeeper::wire::op::WatcherType;
use ironkeeper::wire::proto::{
    CreateRequest, CreateTtlRequest, ReadRequest, ReconfigRequest, SetDataRequest,
};
use ironkeeper::wire::{Acl, CreateMode, Id, Record, Stat, code};

struct Session {
    client: Client,
    events: Receiver<WatchedEvent>,
}

fn main() {
    let mut sessions = BTreeMap::new();
    for line in stdin().lines().map(|line| line.unwrap()) {
        let words: Vec<&str> = line.split(' ').collect();
        let result = match words[1] {
            "connect" => connect(&words[2..]).map(|session| {
                sessions.insert(words[0].to_owned(), session);
                String::new()
            }),
            name => sessions[words[0]].run(name, &words[2..]),
        };
        match result {
            Ok(text) => println!("ok {text}"),
            Err(Error::Argument(_)) => println!("invalid"),
            Err(Error::Code { code, .. }) => println!("error {code}"),
            Err(Error::Multi { index, code, .. }) => println!("error {code} at {index}"),
        }
    }
}

fn connect(words: &[&str]) -> Result<Session> {
    let (sender, events) = channel();
    let security = Security::from_environment(None).unwrap();
    let (timeout, read_only) = (number(words[1]), words.contains(&"read-only"));
    let on_event = move |event| drop(sender.send(event));
    let client = Client::connect_by(security, words[0], timeout, read_only, on_event)?;
    Ok(Session { client, events })
}

impl Session {
    fn run(&self, name: &str, words: &[&str]) -> Result<String> {
        let client = &self.client;
        let (path, watch) = (words.first().copied().unwrap_or(""), words.contains(&"watch"));
        let nothing = |()| String::new();
        match name {
            "create" => {
                let (bytes, mode) = (data(words[1]), CreateMode::from_flags(number(words[2])));
                let (acl, ttl) = (acl(words[3]), words[4].parse().unwrap());
                client.create(&Create {
                    path,
                    data: bytes.as_deref(),
                    acl,
                    mode: mode.unwrap(),
                    ttl,
                })
            }
            "delete" => client.delete(path, number(words[1])).map(nothing),
            "exists" => {
                client.exists(path, watch).map(|it| it.as_ref().map_or("null".into(), stat))
            }
            "get" => client.get_data(path, watch).map(|it| value(it.data.as_deref(), &it.stat)),
            "set" => client
                .set_data(path, &data(words[1]).unwrap(), number(words[2]))
                .map(|it| stat(&it)),
            "ls" => client.get_children(path, watch).map(|(names, it)| sorted(names) + &stat(&it)),
            "count" => client.get_all_children_number(path).map(|count| count.to_string()),
            "ephemerals" => client.get_ephemerals(path).map(sorted),
            "getacl" => client.get_acl(path).map(|(list, _)| {
                let entry = |it: &Acl| format!("{}:{}:{}", it.perms, it.id.scheme, it.id.id);
                sorted(list.iter().map(entry).collect())
            }),
            "setacl" => client.set_acl(path, &acl(words[1]), number(words[2])).map(|it| stat(&it)),
            "sync" => finish(client.sync(path)?).map(nothing),
            "multi" => self.multi(words),
            "addwatch" => {
                let modes = [AddWatchMode::Persistent, AddWatchMode::PersistentRecursive];
                client.add_watch(path, modes[number(words[1]) as usize]).map(nothing)
            }
            "unwatch" => {
                use WatcherType::{Any, Children, Data, Persistent, PersistentRecursive};
                let kinds = [Children, Data, Any, Persistent, PersistentRecursive];
                let which = kinds[number(words[1]) as usize - 1];
                client.remove_watches(path, which, words.contains(&"local")).map(nothing)
            }
            "config" => client.get_config(watch).map(|it| value(it.data.as_deref(), &it.stat)),
            "reconfig" => {
                let (joining, leaving, new_members) = (None, Some(path.into()), None);
                let request = ReconfigRequest { joining, leaving, new_members, config_id: -1 };
                client.reconfig(&request).map(|_| String::new())
            }
            "auth" => Ok(nothing(client.add_auth(words[0], Some(words[1].as_bytes())))),
            "whoami" => client.who_am_i().map(|all| {
                sorted(all.iter().map(|it| format!("{}:{}", it.auth_scheme, it.user)).collect())
            }),
            "state" => Ok(format!("{:?}", client.state()).to_lowercase()),
            "timeout" => Ok(client.timeout_ms().to_string()),
            "close" => Ok(nothing(client.close())),
            "events" => {
                client.sync("/")?.wait();
                Ok(String::from_iter(self.events.try_iter().map(|it| event(&it))))
            }
            "await" => Ok(self.events_until(words[0])),
            "repeat" => self.repeat(words).map(nothing),
            _ => panic!("no command {name}"),
        }
    }

    fn events_until(&self, word: &str) -> String {
        let mut text = String::new();
        while !text.contains(word) {
            text += &event(&self.events.recv_timeout(Duration::from_secs(60)).unwrap());
        }
        text
    }

    fn multi(&self, words: &[&str]) -> Result<String> {
        let ops: Vec<Op> = words.iter().map(|word| operation(word)).collect();
        let results = match ops.first() {
            Some(Op::GetData { .. } | Op::GetChildren { .. }) => self.client.multi_read(ops)?,
            _ => self.client.multi(ops)?,
        };
        let describe = |result| match result {
            OpResult::Create { path, .. } => path,
            OpResult::Delete | OpResult::Check => "done".into(),
            OpResult::SetData(it) => stat(&it),
            OpResult::GetData { data, stat } => value(data.as_deref(), &stat),
            OpResult::GetChildren(names) => sorted(names),
            OpResult::Error(code) => code.to_string(),
        };
        Ok(results.into_iter().map(|result| describe(result) + ";").collect())
    }

    /// get or set, PATH, DATA, COUNT, and how many requests may be under way.
    fn repeat(&self, words: &[&str]) -> Result<()> {
        let (is_read, path, bytes) = (words[0] == "get", words[1], data(words[2]).unwrap());
        let read = ReadRequest { path: path.into(), watch: false };
        let write = SetDataRequest { path: path.into(), data: Some(bytes[..].into()), version: -1 };
        let (window, mut tickets) = (number(words[4]) as usize, VecDeque::new());
        for _ in 0..number(words[3]) {
            match (window, is_read) {
                (1, true) => drop(self.client.get_data(path, false)?),
                (1, false) => drop(self.client.set_data(path, &bytes, -1)?),
                (_, true) => {
                    tickets.push_back(self.client.submit(code::GET_DATA, |b| read.write(b)))
                }
                _ => tickets.push_back(self.client.submit(code::SET_DATA, |b| write.write(b))),
            }
            if tickets.len() == window {
                finish(tickets.pop_front().unwrap())?;
            }
        }
        tickets.into_iter().try_for_each(finish)
    }
}

fn operation(word: &str) -> Op {
    let fields: Vec<&str> = word.split(',').collect();
    let path = fields[1].to_owned();
    let (data, acl) = (Some(Box::from(*b"m")), Some(Acl::open_unsafe()));
    match (fields[0], fields.get(2).copied().map_or(0, number)) {
        ("create", flags) => Op::Create(CreateRequest { path, data, acl, flags }),
        ("ttl", ttl) => {
            Op::CreateTtl(CreateTtlRequest { path, data, acl, flags: 5, ttl: ttl.into() })
        }
        ("delete", version) => Op::Delete { path, version },
        ("set", version) => Op::SetData(SetDataRequest { path, data, version }),
        ("check", version) => Op::Check { path, version },
        ("get", _) => Op::GetData { path },
        _ => Op::GetChildren { path },
    }
}

fn finish(ticket: Ticket) -> Result<()> {
    match ticket.wait().err {
        0 => Ok(()),
        code => Err(Error::Code { code, path: None }),
    }
}

fn number(word: &str) -> i32 {
    word.parse().unwrap()
}

fn data(word: &str) -> Option<Vec<u8>> {
    match word.strip_prefix('*') {
        Some(count) => Some(vec![b'x'; number(count) as usize]),
        None => (word != "null").then(|| word.into()),
    }
}

fn acl(word: &str) -> Vec<Acl> {
    match word.splitn(3, ':').collect::<Vec<_>>()[..] {
        [perms, scheme, id] => vec![Acl { perms: number(perms), id: Id::new(scheme, id) }],
        _ => Vec::new(),
    }
}

fn stat(it: &Stat) -> String {
    let numbers = [it.version, it.cversion, it.aversion, it.data_length, it.num_children];
    format!("{numbers:?}{}", it.ephemeral_owner != 0)
}

fn value(data: Option<&[u8]>, it: &Stat) -> String {
    let start = data.map_or("null".into(), |all| String::from_utf8_lossy(&all[..all.len().min(6)]));
    format!("{start}{}", stat(it))
}

fn sorted(mut names: Vec<String>) -> String {
    names.sort();
    format!("[{}]", names.join(", "))
}

fn event(it: &WatchedEvent) -> String {
    it.to_string().split(" zxid").next().unwrap().replace("WatchedEvent ", "") + ";"
}
