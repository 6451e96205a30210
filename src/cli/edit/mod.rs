//! Lines typed at a terminal: its modes, its signals, and what is drawn. What keys do to a line is
//! decided by the modules below, which are pure but for `history`. Java has JLine for it.

mod completion;
mod editor;
mod history;
mod keys;
mod layout;

use std::io::{self, IsTerminal, Read, Write};
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, OnceLock, PoisonError};
use std::{env, panic, process, thread};

use completion::complete;
use editor::{Editor, Then};
use history::History;
use keys::Keys;
use layout::Size;

use super::print::{escaped, out_part};
use crate::base::sys::{self, TerminalMode};

/// When a terminal does not know its size.
const USUAL_SIZE: (u16, u16) = (80, 24);
/// Choices that are listed; nobody reads more.
const LISTED: usize = 100;
/// A terminal that is told so marks what is pasted.
const MARK_PASTES: [&str; 2] = ["\x1b[?2004h", "\x1b[?2004l"];

/// How the terminal was when the program started.
static USUAL_MODE: OnceLock<TerminalMode> = OnceLock::new();
/// Whether the terminal is in another mode now.
static TYPING: AtomicBool = AtomicBool::new(false);
static SCREEN: Mutex<Screen> = Mutex::new(Screen { line: None, above: 0 });

/// What of the terminal belongs to the line being typed.
struct Screen {
    /// Prompt, text and cursor; none between two lines.
    line: Option<(String, String, usize)>,
    /// Rows above that of the cursor.
    above: usize,
}

impl Screen {
    fn lock() -> MutexGuard<'static, Self> {
        SCREEN.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Takes the line away, writes a text, and draws the line below it.
    fn write(&mut self, text: &str) {
        let Some((prompt, line, cursor)) = &self.line else { return out_part!("{text}") };
        let picture = layout::draw(prompt, line, *cursor, size(), sys::columns);
        let up = if self.above > 0 { format!("\x1b[{}A", self.above) } else { String::new() };
        draw(&format!("\r{up}\x1b[J{}{}", escaped(text), picture.text));
        self.above = picture.above;
    }

    /// The terminal has turned the line's rows into others, as modern ones do.
    fn resized(&mut self) {
        if let Some((prompt, line, cursor)) = &self.line {
            self.above = layout::draw(prompt, line, *cursor, size(), sys::columns).above;
            self.write("");
        }
    }

    /// Leaves the line as it is and goes below it.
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
    let (columns, rows) = sys::terminal_size().unwrap_or(USUAL_SIZE);
    Size { columns: columns.into(), rows: rows.into() }
}

/// Writes what moves the cursor. A terminal that is gone will end the input.
fn draw(text: &str) {
    let mut out = io::stdout().lock();
    let _ = out.write_all(text.as_bytes()).and_then(|()| out.flush());
}

/// Prints a text, above the line if one is being typed.
pub fn print(text: &str) {
    Screen::lock().write(text);
}

/// Gives the terminal back as it was, whatever other threads do.
fn restore() {
    if let Some(mode) = USUAL_MODE.get().filter(|_| TYPING.swap(false, Ordering::Relaxed)) {
        let _ = mode.set();
        let _ = io::stdout().write_all(format!("{}\n", MARK_PASTES[1]).as_bytes());
    }
}

/// Whoever ends the program, and even if it fails, the terminal is given back first.
fn restore_at_the_end() -> io::Result<()> {
    let report = panic::take_hook();
    panic::set_hook(Box::new(move |panic| {
        restore();
        report(panic);
    }));
    sys::block_signals(&sys::OF_TERMINAL)?;
    let heed_signals = || {
        while let Ok(signal) = sys::wait_for_signal(&sys::OF_TERMINAL) {
            if signal == sys::SIGWINCH {
                Screen::lock().resized();
            } else {
                restore();
                process::exit(128 + signal);
            }
        }
    };
    thread::Builder::new().name("signals".into()).spawn(heed_signals).map(drop)
}

/// A terminal at which lines are typed.
pub struct Terminal {
    editor: Editor,
    keys: Keys,
    history: History,
}

impl Terminal {
    /// `None`: there is no terminal, or it cannot do what that takes. To be called before there are
    /// other threads.
    pub fn open() -> Option<Self> {
        let can_move = env::var("TERM").is_ok_and(|kind| !kind.is_empty() && kind != "dumb");
        if !can_move || !io::stdin().is_terminal() || !io::stdout().is_terminal() {
            return None;
        }
        USUAL_MODE.set(TerminalMode::now().ok()?).ok()?;
        restore_at_the_end().ok()?;
        sys::use_unicode();
        let home = env::var_os("HOME").filter(|home| !home.is_empty());
        let (history, lines) = History::open(home.as_ref().map(Path::new));
        let editor = Editor::new(lines, sys::columns);
        Some(Self { editor, keys: Keys::default(), history })
    }

    /// Reads a line, or what was pasted as several. `None`: there will be no more.
    /// `children` gives the names of a node's children.
    pub fn read(&mut self, prompt: &str, children: impl Fn(&str) -> Vec<String>) -> Option<String> {
        self.begin()?;
        let then = loop {
            match self.keys.next().map(|key| self.editor.press(key)) {
                None => {
                    self.show(prompt);
                    if !self.receive() {
                        break Then::Leave;
                    }
                }
                Some(Then::Show) => {}
                Some(Then::Complete) => self.complete(prompt, &children),
                Some(Then::ClearScreen) => {
                    draw("\x1b[H\x1b[2J");
                    Screen::lock().above = 0;
                }
                Some(Then::Suspend) => {
                    self.end(prompt);
                    sys::stop_process();
                    self.begin()?;
                }
                Some(then) => break then,
            }
        };
        self.end(prompt);
        match then {
            Then::Run => {
                let line = self.editor.take();
                line.lines().for_each(|line| self.history.add(line));
                Some(line)
            }
            // A line is given up, then the shell.
            Then::Interrupt if !self.editor.text().is_empty() => {
                self.editor.give_up();
                Some(String::new())
            }
            _ => None,
        }
    }

    fn begin(&self) -> Option<()> {
        TYPING.store(true, Ordering::Relaxed);
        USUAL_MODE.get()?.by_key().set().ok()?;
        draw(MARK_PASTES[0]);
        Some(())
    }

    /// Shows the whole line, and the terminal is as it was.
    fn end(&self, prompt: &str) {
        self.show(prompt);
        Screen::lock().end_line();
        draw(MARK_PASTES[1]);
        if let Some(mode) = USUAL_MODE.get() {
            // It is gone if that fails, which the next read will find.
            let _ = mode.set();
        }
        TYPING.store(false, Ordering::Relaxed);
    }

    fn show(&self, prompt: &str) {
        let prompt = self.editor.prompt().unwrap_or_else(|| prompt.to_owned());
        let mut screen = Screen::lock();
        screen.line = Some((prompt, self.editor.text().to_owned(), self.editor.cursor()));
        screen.write("");
    }

    /// Waits for keys. `false`: none will come.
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

    /// Adds to the line what is clear; lists the choices if nothing is.
    fn complete(&mut self, prompt: &str, children: &impl Fn(&str) -> Vec<String>) {
        let typed = &self.editor.text()[..self.editor.cursor()];
        let completion = complete(typed, children);
        if typed[completion.from..] != completion.text {
            return self.editor.replace(completion.from, &completion.text);
        }
        let (all, size) = (completion.choices.len(), size());
        let names = completion.choices.iter().take(LISTED).map(|name| escaped(name).into_owned());
        let list = layout::table(&names.collect::<Vec<_>>(), size, sys::columns);
        let more = match all.saturating_sub(LISTED) {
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
    /// Of a terminal that has two wide characters, and one that is combined.
    pub fn columns(c: char) -> usize {
        match c {
            '好' | '你' => 2,
            '\u{301}' => 0,
            _ => 1,
        }
    }
}
