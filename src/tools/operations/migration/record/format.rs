//! The record as JSON. Only this file knows what earlier releases have written. The last release
//! must be able to read what is written here, since an operator may return to it.

use std::path::{Path, PathBuf};

use super::fact_table::{FactTable, Origin};
use super::{Record, Supervisor};
use crate::admin::Json;
use crate::tools::host::owner::Account;
use crate::tools::operations::migration::facts::{self, Facts, PROPERTY};
use crate::tools::operations::migration::invocation::Invocation;

pub fn write(record: &Record) -> Json {
    let path = |it: &Path| Json::from(it.display().to_string());
    let number = |it: u32| Json::from(i64::from(it));
    let Record { java, supervisor, .. } = record;
    let drops_commands = matches!(supervisor, Supervisor::Systemd { keeps_commands: false, .. });
    let mut fields = vec![
        ("complete", record.is_complete.into()),
        ("keeps_commands", (!drops_commands).into()),
        ("other_supervisor", (*supervisor == Supervisor::Other).into()),
        ("config", path(&record.config)),
        ("scripts", Json::list(record.scripts.iter().map(|it| path(it)))),
        ("held", Json::list(record.held.clone())),
        ("uid", number(java.account.uid)),
        ("gid", number(java.account.gid)),
        ("groups", Json::list(java.account.groups.iter().copied().map(number))),
        ("working_dir", path(&java.working_dir)),
        ("umask", number(java.umask)),
        ("open_files", (java.open_files as i64).into()),
        ("arguments", Json::list(java.arguments.clone())),
        ("variables", write_map(&java.variables)),
        ("output", path(&java.output)),
        ("drops_create2", record.java_drops_create2.into()),
        ("pid_file", path(&record.pid_file)),
        ("zxid", record.zxid.into()),
    ];
    fields.extend(write_facts(&record.facts));
    if let Supervisor::Systemd { unit, drop_in, .. } = supervisor.clone() {
        fields.extend([("unit", unit.into()), ("drop_in", drop_in.into())]);
    }
    Json::object(fields)
}

fn write_facts(table: &FactTable) -> [(&'static str, Json); 6] {
    let (mut unsaved, mut added) = (Vec::new(), Facts::new());
    for (name, fact) in table.properties() {
        match &fact.origin {
            Origin::Java => {}
            Origin::Unsaved => unsaved.push(name),
            Origin::Added(value) => _ = added.insert(format!("{PROPERTY}{name}"), value.clone()),
        }
    }
    [
        ("facts", write_map(&table.values())),
        ("unsaved", Json::list(unsaved)),
        ("added", Json::list(added.keys().cloned())),
        ("added_values", write_map(&added)),
        ("inherited", Json::list(table.names(|fact| fact.is_inherited))),
        ("edited", Json::list(table.edited())),
    ]
}

fn write_map(map: &Facts) -> Json {
    Json::object(map.iter().map(|(key, value)| (key, value.as_str().into())))
}

/// A list or a flag that an earlier release did not write is empty or false.
pub fn read(json: &Json) -> Option<Record> {
    let number = |it: &Json| u32::try_from(it.as_i64()?).ok();
    let java = Invocation {
        account: Account {
            uid: number(json.at("uid"))?,
            gid: number(json.at("gid"))?,
            groups: json.at("groups").items().iter().map(number).collect::<Option<_>>()?,
        },
        working_dir: text(json.at("working_dir"))?.into(),
        umask: number(json.at("umask"))?,
        open_files: json.at("open_files").as_i64()?.try_into().ok()?,
        arguments: texts(json.at("arguments"))?,
        variables: read_map(json.at("variables"))?,
        output: text(json.at("output"))?.into(),
    };
    // Release 0.4.0 did not record it.
    let config = text(json.at("config"))
        .or(java.arguments.last().filter(|it| !it.starts_with('@')).cloned())
        .or(text(json.at("facts").at(facts::CONFIG_FILE)));
    Some(Record {
        is_complete: json.at("complete").is_true(),
        supervisor: match text(json.at("unit")) {
            Some(unit) => Supervisor::Systemd {
                unit,
                drop_in: text(json.at("drop_in"))?,
                // The drop-in of 0.4.0 replaced the commands of any unit.
                keeps_commands: json.at("keeps_commands").is_true(),
            },
            None if json.at("other_supervisor").is_true() => Supervisor::Other,
            None => Supervisor::Script,
        },
        config: java.working_dir.join(config?),
        scripts: texts(json.at("scripts"))?.into_iter().map(PathBuf::from).collect(),
        held: texts(json.at("held"))?,
        java,
        java_drops_create2: json.at("drops_create2").is_true(),
        pid_file: text(json.at("pid_file"))?.into(),
        facts: read_facts(json)?,
        zxid: json.at("zxid").as_i64()?,
    })
}

fn read_facts(json: &Json) -> Option<FactTable> {
    let mut table = FactTable::new(read_map(json.at("facts"))?);
    for property in texts(json.at("unsaved"))? {
        table.set_unsaved(&property);
    }
    let values = read_map(json.at("added_values"))?;
    for name in texts(json.at("added"))? {
        // Up to 0.6.0, every value was false, and only the names were recorded.
        let value = values.get(&name).map_or("false", String::as_str);
        table.entry(&name).origin = Origin::Added(value.into());
    }
    for name in texts(json.at("inherited"))? {
        table.entry(&name).is_inherited = true;
    }
    for name in texts(json.at("edited"))? {
        table.entry(&name).is_edited = true;
    }
    Some(table)
}

fn text(json: &Json) -> Option<String> {
    json.as_str().map(str::to_owned)
}

fn texts(json: &Json) -> Option<Vec<String>> {
    json.items().iter().map(text).collect()
}

fn read_map(json: &Json) -> Option<Facts> {
    json.fields().iter().map(|(key, value)| Some((key.clone(), text(value)?))).collect()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    /// The fields that all releases write.
    const FIRST: &str = r#""complete": true, "uid": 7, "gid": 8, "groups": [8, 9],
        "working_dir": "/opt/java", "umask": 18, "open_files": 1024, "output": "/log/out",
        "arguments": ["java", "-Da=1", "-Db=2", "-Dc=3", "QuorumPeerMain", "conf/zoo.cfg"],
        "variables": {"CLASSPATH": "/lib"}, "drops_create2": true, "pid_file": "/data/pid",
        "facts": {"-Da": "4", "-Db": "2", "-Dd": "false", "configuration file": "/etc/zoo.cfg"},
        "added": ["-Dd"], "edited": ["-Da"], "zxid": 4294967301,
        "unit": "zookeeper.service", "drop_in": "[Service]\n""#;

    /// Each release that has added fields, their values in a record of that release, and the values
    /// that an earlier record is converted to.
    const LATER: [(&str, &str, &str); 3] = [
        (
            "0.5.0",
            r#""keeps_commands": true, "other_supervisor": false, "config": "/link/zoo.cfg",
               "scripts": ["/bin/zkServer.sh"], "held": ["zookeeper"], "inherited": ["-Dc"]"#,
            r#""keeps_commands": false, "other_supervisor": false, "scripts": [], "held": [],
               "config": "/opt/java/conf/zoo.cfg", "inherited": []"#,
        ),
        ("0.6.0", r#""unsaved": ["b", "c"]"#, r#""unsaved": []"#),
        ("0.7.0", r#""added_values": {"-Dd": "1000"}"#, r#""added_values": {"-Dd": "false"}"#),
    ];

    fn object<'a>(later: impl Iterator<Item = &'a str>) -> Json {
        let fields = Vec::from_iter([FIRST].into_iter().chain(later));
        Json::parse(&format!("{{{}}}", fields.join(","))).unwrap()
    }

    fn sorted(json: &Json) -> BTreeMap<String, Json> {
        json.fields().iter().cloned().collect()
    }

    /// A record of the last release is written back unchanged, so that release can read ours.
    #[test]
    fn the_record_of_each_release_is_converted_to_the_format_of_the_last() {
        for count in 0..=LATER.len() {
            let (known, unknown) = LATER.split_at(count);
            let release = known.last().map_or("0.4.0", |it| it.0);
            let stored = || known.iter().map(|it| it.1);
            let record = read(&object(stored())).expect(release);
            let expected = object(stored().chain(unknown.iter().map(|it| it.2)));
            assert_eq!(sorted(&write(&record)), sorted(&expected), "{release}");
        }
    }

    #[test]
    fn a_record_without_a_unit_keeps_its_supervisor() {
        let mut record = read(&object([].into_iter())).unwrap();
        for supervisor in [Supervisor::Script, Supervisor::Other] {
            record.supervisor = supervisor;
            assert_eq!(read(&write(&record)).unwrap().supervisor, record.supervisor);
        }
    }
}
