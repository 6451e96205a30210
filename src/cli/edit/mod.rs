//! The shell's line editor: terminal modes, signals and drawing. The submodules implement the
//! editing, and are pure except for `history`. Java uses JLine.

mod completion;
mod editor;
mod history;
mod keys;
mod layout;

use std::io::{self, IsTerminal, Read, Write};
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, OnceLock, PoisonError};
use std::{env, panic, thread};

use completion::complete;
use editor::{Action, Editor};
use history::History;
use keys::Keys;
use layout::Size;

use super::print::{escaped, out_part};
use crate::base::sys::{self, TerminalMode};

/// Used if the terminal does not report its size.
const DEFAULT_SIZE: (u16, u16) = (80, 24);
/// The maximum number of completions to list.
const MAX_LISTED: usize = 100;
/// The sequences that enable and disable bracketed paste.
const BRACKETED_PASTE: [&str; 2] = ["\x1b[?2004h", "\x1b[?2004l"];

/// The terminal's mode at startup.
static ORIGINAL_MODE: OnceLock<TerminalMode> = OnceLock::new();
/// Whether the terminal is in raw mode.
static IS_RAW: AtomicBool = AtomicBool::new(false);
static SCREEN: Mutex<Screen> = Mutex::new(Screen { line: None, above: 0 });

/// The part of the screen that shows the line being edited.
struct Screen {
    /// The prompt, text and cursor, or `None` between two lines.
    line: Option<(String, String, usize)>,
    /// The number of rows above the cursor.
    above: usize,
}

impl Screen {
    fn lock() -> MutexGuard<'static, Self> {
        SCREEN.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Erases the line, writes `text`, and redraws the line below it.
    fn write(&mut self, text: &str) {
        let Some((prompt, line, cursor)) = &self.line else { return out_part!("{text}") };
        let frame = layout::draw(prompt, line, *cursor, size(), sys::columns);
        let up = if self.above > 0 { format!("\x1b[{}A", self.above) } else { String::new() };
        draw(&format!("\r{up}\x1b[J{}{}", escaped(text), frame.text));
        self.above = frame.above;
    }

    /// Redraws after a resize, assuming that the terminal has reflowed the line.
    fn resized(&mut self) {
        if let Some((prompt, line, cursor)) = &self.line {
            self.above = layout::draw(prompt, line, *cursor, size(), sys::columns).above;
            self.write("");
        }
    }

    /// Keeps the line on the screen and moves below it.
    fn end_line(&mut self) {
        if let Some((_, line, cursor)) = &mut self.line {
            *cursor = line.len();
            self.write("");
            draw("\n");
        }
        *self = Self { line: None, above: 0 };
    }
}

fn size() -> Size {
    let (columns, rows) = sys::terminal_size().unwrap_or(DEFAULT_SIZE);
    Size { columns: columns.into(), rows: rows.into() }
}

/// Writes unescaped output. Errors are ignored: a closed terminal also ends the input.
fn draw(text: &str) {
    let mut out = io::stdout().lock();
    let _ = out.write_all(text.as_bytes()).and_then(|()| out.flush());
}

/// Prints `text`, above the line if one is being edited.
pub fn print(text: &str) {
    Screen::lock().write(text);
}

/// Restores the terminal's original mode. Safe to call from any thread.
fn restore() {
    if let Some(mode) = ORIGINAL_MODE.get().filter(|_| IS_RAW.swap(false, Ordering::Relaxed)) {
        let _ = mode.set();
        let _ = io::stdout().write_all(format!("{}\n", BRACKETED_PASTE[1]).as_bytes());
    }
}

/// Restores the terminal on a panic or a terminating signal.
fn restore_on_exit() -> io::Result<()> {
    let report = panic::take_hook();
    panic::set_hook(Box::new(move |panic| {
        restore();
        report(panic);
    }));
    sys::block_signals(&sys::OF_TERMINAL)?;
    let handle_signals = || {
        while let Ok(signal) = sys::wait_for_signal(&sys::OF_TERMINAL) {
            if signal == sys::SIGWINCH {
                Screen::lock().resized();
            } else {
                restore();
                sys::exit(128 + signal as u8);
            }
        }
    };
    thread::Builder::new().name("signals".into()).spawn(handle_signals).map(drop)
}

/// A terminal with line editing.
pub struct Terminal {
    editor: Editor,
    keys: Keys,
    history: History,
}

impl Terminal {
    /// Returns `None` without a terminal that supports cursor movement. Must be called before any
    /// other thread starts.
    pub fn open() -> Option<Self> {
        let can_move = env::var("TERM").is_ok_and(|kind| !kind.is_empty() && kind != "dumb");
        if !can_move || !io::stdin().is_terminal() || !io::stdout().is_terminal() {
            return None;
        }
        ORIGINAL_MODE.set(TerminalMode::now().ok()?).ok()?;
        restore_on_exit().ok()?;
        sys::use_unicode();
        let home = env::var_os("HOME").filter(|home| !home.is_empty());
        let (history, lines) = History::open(home.as_ref().map(Path::new));
        let editor = Editor::new(lines, sys::columns);
        Some(Self { editor, keys: Keys::default(), history })
    }

    /// Reads a line, or several pasted lines. Returns `None` at the end of input. `children`
    /// returns the child names of a znode.
    pub fn read(&mut self, prompt: &str, children: impl Fn(&str) -> Vec<String>) -> Option<String> {
        self.begin()?;
        let action = loop {
            match self.keys.next().map(|key| self.editor.press(key)) {
                None => {
                    self.show(prompt);
                    if !self.receive() {
                        break Action::Exit;
                    }
                }
                Some(Action::Show) => {}
                Some(Action::Complete) => self.complete(prompt, &children),
                Some(Action::ClearScreen) => {
                    draw("\x1b[H\x1b[2J");
                    Screen::lock().above = 0;
                }
                Some(Action::Suspend) => {
                    self.end(prompt);
                    sys::stop_process();
                    self.begin()?;
                }
                Some(action) => break action,
            }
        };
        self.end(prompt);
        match action {
            Action::Run => {
                let line = self.editor.take();
                line.lines().for_each(|line| self.history.add(line));
                Some(line)
            }
            // Ctrl-C discards the line. On an empty line it exits the shell.
            Action::Interrupt if !self.editor.text().is_empty() => {
                self.editor.discard();
                Some(String::new())
            }
            _ => None,
        }
    }

    fn begin(&self) -> Option<()> {
        IS_RAW.store(true, Ordering::Relaxed);
        ORIGINAL_MODE.get()?.by_key().set().ok()?;
        draw(BRACKETED_PASTE[0]);
        Some(())
    }

    /// Shows the whole line and restores the terminal's mode.
    fn end(&self, prompt: &str) {
        self.show(prompt);
        Screen::lock().end_line();
        draw(BRACKETED_PASTE[1]);
        if let Some(mode) = ORIGINAL_MODE.get() {
            // If this fails, the terminal is closed, and the next read detects that.
            let _ = mode.set();
        }
        IS_RAW.store(false, Ordering::Relaxed);
    }

    fn show(&self, prompt: &str) {
        let prompt = self.editor.prompt().unwrap_or_else(|| prompt.to_owned());
        let mut screen = Screen::lock();
        screen.line = Some((prompt, self.editor.text().to_owned(), self.editor.cursor()));
        screen.write("");
    }

    /// Waits for input. Returns `false` at its end.
    fn receive(&mut self) -> bool {
        let mut bytes = [0; 4096];
        loop {
            match io::stdin().lock().read(&mut bytes) {
                Err(e) if e.kind() == io::ErrorKind::Interrupted => {}
                Err(_) | Ok(0) => return false,
                Ok(len) => {
                    self.keys.push(&bytes[..len]);
                    return true;
                }
            }
        }
    }

    /// Inserts the unambiguous part of a completion, or lists the candidates if there is none.
    fn complete(&mut self, prompt: &str, children: &impl Fn(&str) -> Vec<String>) {
        let typed = &self.editor.text()[..self.editor.cursor()];
        let completion = complete(typed, children);
        if typed[completion.from..] != completion.text {
            return self.editor.replace(completion.from, &completion.text);
        }
        let (all, size) = (completion.choices.len(), size());
        let names =
            completion.choices.iter().take(MAX_LISTED).map(|name| escaped(name).into_owned());
        let list = layout::table(&names.collect::<Vec<_>>(), size, sys::columns);
        let more = match all.saturating_sub(MAX_LISTED) {
            0 => String::new(),
            more => format!("… and {more} more\n"),
        };
        if all > 0 {
            self.show(prompt);
            Screen::lock().end_line();
            print(&(list + &more));
        }
    }
}

#[cfg(test)]
mod tests {
    /// Character widths for tests: two wide characters and one combining character.
    pub fn columns(c: char) -> usize {
        match c {
            '好' | '你' => 2,
            '\u{301}' => 0,
            _ => 1,
        }
    }
}
