//! Breaks text into lines for a terminal. Pure.

/// Breaks each line that is longer than `width` at spaces, and puts `indent` before the
/// continuations. A word is never split, so that a path or an address can be copied.
pub(crate) fn lines(text: &str, width: usize, indent: &str) -> String {
    let mut wrapped = String::new();
    for line in text.split_inclusive('\n') {
        let mut used = 0;
        for (index, word) in line.split(' ').enumerate() {
            let length = word.trim_end().chars().count();
            if index > 0 && used + 1 + length > width {
                wrapped.extend(["\n", indent]);
                used = indent.len();
            } else if index > 0 {
                wrapped.push(' ');
                used += 1;
            }
            wrapped += word;
            used += length;
        }
    }
    wrapped
}

/// Refills the paragraphs that are wider than `width`. Indented lines, which are tables and
/// examples, keep their layout.
pub(crate) fn paragraphs(text: &str, width: usize) -> String {
    let is_prose = |line: &str| !line.is_empty() && !line.starts_with(' ');
    let fill = |run: &[&str]| {
        let is_wide = run.iter().any(|line| is_prose(line) && line.chars().count() > width);
        if is_wide { lines(&run.join(" "), width, "") } else { run.join("\n") }
    };
    let all = Vec::from_iter(text.lines());
    Vec::from_iter(all.chunk_by(|a, b| is_prose(a) && is_prose(b)).map(fill)).join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_is_broken_only_between_words() {
        let wrapped = lines("a  bé\nab cd e longest f\n", 5, " ");
        assert_eq!(wrapped, "a  bé\nab cd\n e\n longest\n f\n");
    }

    #[test]
    fn only_wide_prose_is_refilled() {
        let kept = "\n  a b c d\n\na\nb";
        assert_eq!(paragraphs(&format!("ab cd e\nf{kept}"), 5), format!("ab cd\ne f{kept}"));
    }
}
