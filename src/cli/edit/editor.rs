//! The editing state of a line: applies keys to the text and the cursor. Pure.

use super::keys::Key;

/// What the caller must do after a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Action {
    /// Redraw the line.
    Show,
    /// Run the line.
    Run,
    Complete,
    ClearScreen,
    Suspend,
    /// Discard the line.
    Interrupt,
    /// End the input.
    Exit,
}

/// The current line, the history and the cut buffer.
#[derive(Debug)]
pub struct Editor {
    text: String,
    /// A byte offset into `text`.
    cursor: usize,
    history: Vec<String>,
    /// The index of the history entry that is shown, or the history's length if none is.
    shown: usize,
    /// The text that was typed before a history entry was shown.
    typed: String,
    cut: String,
    /// Whether the last key cut text. Consecutive cuts accumulate.
    cutting: bool,
    search: Option<Search>,
    /// Returns the display width of a character.
    columns: fn(char) -> usize,
}

#[derive(Debug)]
struct Search {
    pattern: String,
    found: bool,
}

impl Editor {
    pub fn new(history: Vec<String>, columns: fn(char) -> usize) -> Self {
        let shown = history.len();
        Self {
            text: String::new(),
            cursor: 0,
            history,
            shown,
            typed: String::new(),
            cut: String::new(),
            cutting: false,
            search: None,
            columns,
        }
    }

    pub fn text(&self) -> &str {
        &self.text
    }

    pub fn cursor(&self) -> usize {
        self.cursor
    }

    /// The prompt to show during a history search.
    pub fn prompt(&self) -> Option<String> {
        let Search { pattern, found } = self.search.as_ref()?;
        let failed = if *found { "" } else { "failed " };
        Some(format!("({failed}reverse-i-search)`{pattern}': "))
    }

    /// Returns the line, adds it to the history, and starts an empty one.
    pub fn take(&mut self) -> String {
        let line = std::mem::take(&mut self.text);
        if !line.trim().is_empty() && self.history.last() != Some(&line) {
            self.history.push(line.clone());
        }
        self.discard();
        line
    }

    /// Starts an empty line.
    pub fn discard(&mut self) {
        (self.cursor, self.shown, self.cutting) = (0, self.history.len(), false);
        self.text.clear();
        self.typed.clear();
    }

    /// Replaces the text between `from` and the cursor.
    pub fn replace(&mut self, from: usize, by: &str) {
        self.text.replace_range(from..self.cursor, by);
        self.cursor = from + by.len();
    }

    pub fn press(&mut self, key: Key) -> Action {
        let was_cutting = std::mem::take(&mut self.cutting);
        if self.search.is_some() && self.continue_search(&key) {
            return Action::Show;
        }
        match key {
            Key::Text(text) => self.replace(self.cursor, &text),
            Key::Enter => return Action::Run,
            Key::Complete => return Action::Complete,
            Key::ClearScreen => return Action::ClearScreen,
            Key::Suspend => return Action::Suspend,
            Key::Interrupt => return Action::Interrupt,
            Key::DeleteOrExit if self.text.is_empty() => return Action::Exit,
            Key::Left => self.cursor = self.left(),
            Key::Right => self.cursor = self.right(),
            Key::WordLeft => self.cursor = self.word_left(char::is_alphanumeric),
            Key::WordRight => self.cursor = self.word_right(),
            Key::Home => self.cursor = 0,
            Key::End => self.cursor = self.text.len(),
            Key::Older => self.show(self.shown.saturating_sub(1)),
            Key::Newer => self.show(self.shown + 1),
            Key::Oldest => self.show(0),
            Key::Newest => self.show(self.history.len()),
            Key::Search => self.search = Some(Search { pattern: String::new(), found: true }),
            Key::Backspace => self.replace(self.left(), ""),
            Key::Delete | Key::DeleteOrExit => {
                self.text.replace_range(self.cursor..self.right(), "");
            }
            Key::CutToEnd => self.cut(self.cursor, self.text.len(), was_cutting),
            Key::CutToStart => self.cut(0, self.cursor, was_cutting),
            Key::CutWord => {
                self.cut(self.word_left(|c| !c.is_whitespace()), self.cursor, was_cutting);
            }
            Key::CutWordLeft => {
                self.cut(self.word_left(char::is_alphanumeric), self.cursor, was_cutting);
            }
            Key::CutWordRight => self.cut(self.cursor, self.word_right(), was_cutting),
            Key::Paste => {
                let cut = self.cut.clone();
                self.replace(self.cursor, &cut);
            }
            Key::Transpose => self.transpose(),
            Key::Abort | Key::Unknown => {}
        }
        Action::Show
    }

    /// The start of the character before the cursor, including its combining characters.
    fn left(&self) -> usize {
        let mut before = self.text[..self.cursor].char_indices().rev();
        before.find(|(_, c)| self.is_base(*c)).map_or(0, |(at, _)| at)
    }

    /// The end of the character under the cursor.
    fn right(&self) -> usize {
        let mut after = self.text[self.cursor..].char_indices().skip(1);
        let next = after.find(|(_, c)| self.is_base(*c));
        next.map_or(self.text.len(), |(at, _)| self.cursor + at)
    }

    fn is_base(&self, c: char) -> bool {
        c.is_control() || (self.columns)(c) > 0
    }

    /// The start of the word before the cursor.
    fn word_left(&self, is_word_char: fn(char) -> bool) -> usize {
        let before = self.text[..self.cursor].trim_end_matches(|c| !is_word_char(c));
        before.trim_end_matches(is_word_char).len()
    }

    fn word_right(&self) -> usize {
        let after = self.text[self.cursor..].trim_start_matches(|c: char| !c.is_alphanumeric());
        self.text.len() - after.trim_start_matches(char::is_alphanumeric).len()
    }

    fn cut(&mut self, from: usize, to: usize, was_cutting: bool) {
        let cut: String = self.text.drain(from..to).collect();
        match (was_cutting, from < self.cursor) {
            (false, _) => self.cut = cut,
            (true, true) => self.cut.insert_str(0, &cut),
            (true, false) => self.cut.push_str(&cut),
        }
        (self.cursor, self.cutting) = (from, true);
    }

    /// Swaps the characters around the cursor, or the last two at the end of the line.
    fn transpose(&mut self) {
        if self.cursor == self.text.len() {
            self.cursor = self.left();
        }
        let (left, right) = (self.left(), self.right());
        let before = self.text[left..self.cursor].to_owned();
        self.text.replace_range(left..self.cursor, "");
        self.cursor = right - before.len();
        self.replace(self.cursor, &before);
    }

    fn show(&mut self, line: usize) {
        if self.shown == self.history.len() {
            self.typed.clone_from(&self.text);
        }
        self.shown = line.min(self.history.len());
        self.text.clone_from(self.history.get(self.shown).unwrap_or(&self.typed));
        self.cursor = self.text.len();
    }

    /// Applies a key to the search. Returns `false` if the key ends it and has its normal effect.
    fn continue_search(&mut self, key: &Key) -> bool {
        let Some(mut search) = self.search.take() else { return false };
        let newest = match key {
            Key::Text(text) => {
                search.pattern.push_str(text);
                self.shown + 1
            }
            Key::Backspace => {
                search.pattern.pop();
                self.history.len()
            }
            Key::Search => self.shown,
            Key::Abort => {
                self.show(self.history.len());
                return true;
            }
            _ => return false,
        };
        let candidates = self.history.iter().enumerate().take(newest).rev();
        let mut matches = candidates.filter_map(|(i, line)| Some((i, line.find(&search.pattern)?)));
        let found_at = matches.next();
        search.found = found_at.is_some();
        if let Some((line, at)) = found_at {
            self.show(line);
            self.cursor = at;
        }
        self.search = Some(search);
        true
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::columns;
    use super::*;

    /// The line after these keys, with `|` for the cursor.
    fn typed(editor: &mut Editor, keys: impl IntoIterator<Item = Key>) -> String {
        for key in keys {
            assert_eq!(editor.press(key), Action::Show);
        }
        let (before, after) = editor.text().split_at(editor.cursor());
        format!("{before}|{after}")
    }

    fn text(text: &str) -> Key {
        Key::Text(text.into())
    }

    fn editor() -> Editor {
        Editor::new(["ls /", "get /a", "ls /b"].map(String::from).into(), columns)
    }

    #[test]
    fn the_cursor_moves_over_whole_characters() {
        let e = &mut editor();
        assert_eq!(typed(e, [text("a好e\u{301}x"), Key::Left, Key::Left]), "a好|e\u{301}x");
        assert_eq!(typed(e, [Key::Right, Key::Backspace]), "a好|x");
        assert_eq!(typed(e, [Key::Left, Key::Delete, Key::Delete, Key::Delete]), "a|");
        assert_eq!(typed(e, [Key::Right, Key::Home, Key::Left, text("-")]), "-|a");
        assert_eq!(typed(e, [Key::Transpose]), "a-|");
        assert_eq!(typed(e, [Key::Home, Key::Transpose]), "a|-");
    }

    #[test]
    fn words_are_cut_and_pasted() {
        let e = &mut editor();
        assert_eq!(typed(e, [text("set /a/b c-d"), Key::WordLeft]), "set /a/b c-|d");
        assert_eq!(typed(e, [Key::CutWord, Key::CutWord]), "set |d");
        assert_eq!(typed(e, [Key::CutToEnd, Key::Home, Key::Paste]), "/a/b c-d|set ");
        assert_eq!(typed(e, [Key::CutWordLeft, Key::End, Key::Paste]), "/a/b c-set d|");
        assert_eq!(typed(e, [Key::Home, Key::WordRight, Key::CutWordRight]), "/a| c-set d");
        assert_eq!(typed(e, [Key::CutToStart]), "| c-set d");
    }

    #[test]
    fn browsing_the_history_preserves_the_typed_text() {
        let e = &mut editor();
        assert_eq!(typed(e, [text("x"), Key::Older, Key::Older]), "get /a|");
        assert_eq!(typed(e, [Key::Oldest, Key::Older]), "ls /|");
        assert_eq!(typed(e, [Key::Newest, Key::Newer]), "x|");
        assert_eq!(e.press(Key::Enter), Action::Run);
        assert_eq!(e.take(), "x");
        assert_eq!(typed(e, [Key::Older, Key::Older, Key::Newer]), "x|");
        assert_eq!((e.take(), e.take()), ("x".into(), "".into()));
        assert_eq!(typed(e, [Key::Older, Key::Older]), "ls /b|");
    }

    #[test]
    fn the_history_is_searched() {
        let e = &mut editor();
        assert_eq!(typed(e, [text("x"), Key::Search, text("l"), text("s")]), "|ls /b");
        assert_eq!(e.prompt().unwrap(), "(reverse-i-search)`ls': ");
        assert_eq!(typed(e, [Key::Search]), "|ls /");
        assert_eq!(typed(e, [Key::Search]), "|ls /");
        assert_eq!(e.prompt().unwrap(), "(failed reverse-i-search)`ls': ");
        assert_eq!(typed(e, [Key::Backspace, Key::Backspace, text("a")]), "get /|a");
        assert_eq!(typed(e, [Key::End]), "get /a|");
        assert_eq!(e.prompt(), None);
        assert_eq!(typed(e, [Key::Search, text("b"), Key::Abort]), "x|");
    }

    #[test]
    fn only_an_empty_line_ends_the_input() {
        let e = &mut editor();
        assert_eq!(typed(e, [text("ab"), Key::Home, Key::DeleteOrExit]), "|b");
        assert_eq!(typed(e, [Key::DeleteOrExit]), "|");
        assert_eq!(e.press(Key::DeleteOrExit), Action::Exit);
    }
}
