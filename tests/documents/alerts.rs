//! Generates the manual's page on alerts from the annotations of the Prometheus rules.

use std::collections::BTreeMap;
use std::fs;

use super::{anchors, read};

const PAGE: &str = "conf/docs/reference/alerts.md";

const INTRODUCTION: &str = "\
# Alerts

This page lists the alerts in the supplied [Prometheus rules](../../monitoring/alerts.yml), and is
generated from those rules. The guide shows how to [load
them](../guide/monitor.md#set-up-prometheus). If you want another threshold for an alert, write
your own rule on the metric in the last column.

The rules and the [Grafana dashboard](../../monitoring/dashboard.json) treat all scrape targets
with the same `job` label, and the same `namespace` label if there is one, as one ensemble. The
name of the job must contain \"zookeeper\" or \"ironkeeper\". Scrape the servers at least every 60
s, because with longer intervals a brief condition can fire an alert. The dashboard's queries are
tested against Prometheus, but the dashboard has never been loaded into Grafana.
";

/// Each severity, and the start of its section.
const SEVERITIES: [(&str, &str); 3] = [
    ("critical", "## Critical\n\nSend the critical alerts to whoever is on call."),
    ("warning", "## Warning\n\nWarnings can wait for working hours."),
    ("info", "## Info\n\nInformational alerts announce routine work."),
];

/// The values of a rule by key, whatever their nesting.
type Rule = BTreeMap<String, String>;

/// Reads the subset of YAML that the rules use. A value continues on the lines that are indented
/// further than its key.
fn rules(text: &str) -> Vec<Rule> {
    let mut rules: Vec<Rule> = Vec::new();
    let (mut key, mut key_indent) = ("", usize::MAX);
    let lines = text.lines().skip_while(|line| !line.contains("- alert: "));
    for line in lines.filter(|line| !line.trim_start().starts_with('#')) {
        if line.contains("- alert: ") {
            rules.push(Rule::new());
        }
        let rule = rules.last_mut().unwrap();
        let content = line.trim_start_matches([' ', '-']);
        let indent = line.len() - content.len();
        if indent > key_indent && key != "annotations" {
            let value = rule.get_mut(key).unwrap();
            *value = format!("{value} {content}").trim_start().to_owned();
        } else {
            let value;
            (key, value) = content.split_once(':').unwrap();
            key_indent = indent;
            rule.insert(key.to_owned(), value.trim().trim_start_matches(">-").to_owned());
        }
    }
    rules
}

/// A link to a section such as `guide/use.md#delete-znodes`, with its heading as the text.
fn link(section: &str) -> String {
    let (file, anchor) = section.split_once('#').unwrap();
    let page = read(&format!("conf/docs/{file}"));
    let heading = page.lines().find(|line| anchors(line).any(|it| it == anchor));
    let heading = heading.unwrap_or_else(|| panic!("the manual lacks {section}"));
    let target = section.strip_prefix("reference/").map_or(format!("../{section}"), String::from);
    format!("[{}]({target})", heading.trim_start_matches(['#', ' ']))
}

fn row(rule: &Rule) -> String {
    let metrics = rule.get("metrics").into_iter().flat_map(|names| names.split(", "));
    let metrics: Vec<String> = metrics.map(|name| format!("`{name}`")).collect();
    let (name, description) = (&rule["alert"], &rule["description"]);
    format!("| `{name}` | {description} | {} | {} |\n", link(&rule["manual"]), metrics.join(", "))
}

fn page(rules: &[Rule]) -> String {
    let mut text = String::from(INTRODUCTION);
    for (severity, start) in SEVERITIES {
        text +=
            &format!("\n{start}\n\n| Alert | Fires when | Read | Metric |\n|---|---|---|---|\n");
        let labels = format!("{{severity: {severity}}}");
        text.extend(rules.iter().filter(|rule| rule["labels"] == labels).map(row));
    }
    text
}

#[test]
fn the_page_on_alerts_is_up_to_date() {
    let source = read("conf/monitoring/alerts.yml");
    let page = page(&rules(&source));
    assert_eq!(page.matches("\n| `").count(), source.matches("- alert:").count(), "one row each");
    if read(PAGE) != page {
        let generated = concat!(env!("CARGO_TARGET_TMPDIR"), "/alerts.md");
        fs::write(generated, page).unwrap();
        panic!("outdated; run: cp {generated} {PAGE}");
    }
}
