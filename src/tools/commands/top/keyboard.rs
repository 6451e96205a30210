//! Lets `q` end `top`, and restores the terminal however the command ends.

use std::io::{self, IsTerminal, Read};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;

use crate::base::sys::{self, TerminalMode};

const SIGNALS: [i32; 4] = [libc::SIGINT, libc::SIGTERM, libc::SIGQUIT, libc::SIGHUP];

/// The terminal's original mode. A thread that ends the process keeps the lock until then.
#[derive(Clone)]
struct Original(Arc<Mutex<TerminalMode>>);

impl Original {
    fn lock(&self) -> MutexGuard<'_, TerminalMode> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn restore(&self) -> MutexGuard<'_, TerminalMode> {
        let original = self.lock();
        set(&original);
        original
    }
}

/// In the background, the terminal belongs to another job. An error means that it is gone.
fn set(mode: &TerminalMode) {
    if !sys::is_in_background() {
        let _ = mode.set();
    }
}

pub(super) struct Keyboard(Original);

impl Keyboard {
    /// `None` unless standard input is a terminal that this process may read. Call this before any
    /// other thread starts, or a signal may be delivered to that one.
    pub fn open() -> io::Result<Option<Self>> {
        if !io::stdin().is_terminal() || sys::is_in_background() {
            return Ok(None);
        }
        let original = Original(Arc::new(Mutex::new(TerminalMode::now()?)));
        let keyboard = Self(original.clone());
        let signals = Vec::from_iter(SIGNALS.into_iter().filter(|it| !sys::is_ignored(*it)));
        sys::block_signals(&signals)?;
        thread::Builder::new().name("signals".into()).spawn(move || {
            let Ok(signal) = sys::wait_for_signal(&signals) else { return };
            let _restored = original.restore();
            sys::deliver(signal);
        })?;
        Ok(Some(keyboard))
    }

    /// From now on, `q` ends the process, even while it waits for a server.
    pub fn listen(&self) -> io::Result<()> {
        let original = self.0.clone();
        let wait_for_q = move || {
            let mut keys = io::stdin().lock().bytes().map_while(Result::ok);
            if keys.any(|key| key.eq_ignore_ascii_case(&b'q')) {
                let _whole_frame = io::stdout().lock();
                let _restored = original.restore();
                sys::exit(0);
            }
        };
        thread::Builder::new().name("keys".into()).spawn(wait_for_q).map(drop)
    }

    /// Makes keys arrive without Enter. After Ctrl-Z and `fg`, that must be repeated.
    pub fn capture(&self) {
        let original = self.0.lock();
        set(&original.by_key_with_signals());
    }
}

impl Drop for Keyboard {
    fn drop(&mut self) {
        drop(self.0.restore());
    }
}
