//! Compares the figures that the README copies with the tables of the benchmark pages.
//! `tests/bench/copies.txt` lists the copies, and describes its format.

use super::read;

const PAGES: [&str; 3] =
    ["tests/bench/README.md", "tests/bench/failure-matrix.md", "tests/bench/profile.md"];
/// Stands for a figure that has not been measured.
const DASH: &str = "–";

/// The text of each copy, and its source.
fn copies() -> Vec<(String, String)> {
    let list = read("tests/bench/copies.txt");
    let lines: Vec<&str> =
        list.lines().filter(|it| !it.is_empty() && !it.starts_with('#')).collect();
    lines.chunks(2).map(|entry| (entry[0].to_owned(), entry[1].trim().to_owned())).collect()
}

fn number(text: &str) -> Option<f64> {
    text.replace(',', "").parse().ok()
}

fn cells(line: &str) -> Vec<&str> {
    line.split('|').map(str::trim).collect()
}

/// The figures that a source names, which are none if its table is empty.
fn measured(pages: &str, source: &str) -> Option<Vec<f64>> {
    let [table, row, columns, divisor] = cells(source)[..] else { return None };
    let (_, rest) = pages.split_once(&format!("<!-- figures: {table} -->"))?;
    let (block, _) = rest.split_once("<!-- end -->")?;
    let mut rows = block.lines().filter(|line| line.starts_with('|')).map(cells);
    let Some(titles) = rows.next() else { return Some(Vec::new()) };
    let row = rows.find(|cells| cells[1] == row)?;
    let mut figures = Vec::new();
    for column in columns.split("; ") {
        for part in row[titles.iter().position(|title| *title == column)?].split(" / ") {
            figures.push(number(part.split(' ').next()?)? / number(divisor)?);
        }
    }
    Some(figures)
}

/// What stands in place of each `{}` where the README has this text.
fn copied<'a>(readme: &'a str, text: &str) -> Option<Vec<&'a str>> {
    let (first, others) = text.split_once("{}")?;
    readme.match_indices(first).find_map(|(start, _)| {
        let mut rest = &readme[start + first.len()..];
        let next = |literal| {
            let end = rest.find(|c: char| !c.is_ascii_digit() && !",.–".contains(c))?;
            let figure = rest[..end].trim_end_matches([',', '.']);
            rest = rest[figure.len()..].strip_prefix(literal)?;
            Some(figure)
        };
        others.split("{}").map(next).collect()
    })
}

/// Whether a copy is right to two significant digits.
fn agrees(copy: &str, figure: f64) -> bool {
    let tolerance = 0.501 * 10_f64.powf(figure.log10().floor() - 1.0);
    number(copy).is_some_and(|copy| (copy - figure).abs() <= tolerance)
}

fn errors(readme: &str, pages: &str, copies: &[(String, String)]) -> Vec<String> {
    let readme = readme.split_whitespace().collect::<Vec<_>>().join(" ");
    let error = |(text, source): &(String, String)| {
        let Some(figures) = measured(pages, source) else {
            return Some(format!("the benchmark pages lack {source}"));
        };
        let Some(copied) = copied(&readme, text) else {
            return Some(format!("README.md lacks \"{text}\""));
        };
        let is_right = if figures.is_empty() {
            copied.iter().all(|copy| *copy == DASH)
        } else {
            copied.len() == figures.len() && copied.iter().zip(&figures).all(|(a, b)| agrees(a, *b))
        };
        (!is_right).then(|| format!("\"{text}\" has {copied:?}, but was measured as {figures:?}"))
    };
    copies.iter().filter_map(error).collect()
}

#[test]
fn the_readme_has_the_figures_of_the_benchmark_pages() {
    let found = errors(&read("README.md"), &PAGES.map(read).concat(), &copies());
    assert!(found.is_empty(), "{}", found.join("\n"));
}

#[test]
fn wrong_copies_are_detected() {
    let copies = [("takes {} s, not {} s.".to_owned(), "start | cold | ms | 1000".to_owned())];
    let page = |table: &str| format!("<!-- figures: start -->\n{table}<!-- end -->");
    let full = page("| | ms |\n|---|---:|\n| cold | 407 (401–409) / 10,550 |\n");
    for (readme, page, count) in [
        ("It takes 0.41 s,\n  not 11 s.", &full, 0),
        ("It takes 0.42 s, not 11 s.", &full, 1),
        ("It takes 0.41 s, not 10 s.", &full, 1),
        ("It takes – s, not – s.", &full, 1),
        ("It needs 0.41 s, not 11 s.", &full, 1),
        ("It takes 0.41 s, not 11 s.", &full.replace("cold", "warm"), 1),
        ("It takes – s, not – s.", &page(""), 0),
        ("It takes 0.41 s, not 11 s.", &page(""), 1),
    ] {
        assert_eq!(errors(readme, page, &copies).len(), count, "{readme}\n{page}");
    }
}
