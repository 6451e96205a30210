//! Prints events on a thread of its own: a session's must not wait for a terminal that is stopped.
//! Java: `ClientCnxn.EventThread`.

use std::thread::Builder;
use std::time::Duration;

use crossbeam_channel::{Receiver, Sender, bounded, unbounded};

use super::command::Failure;
use super::edit;
use crate::client::WatchedEvent;

/// Long for printing a line, short for a session.
const PATIENCE: Duration = Duration::from_millis(100);

/// The way to the thread: texts, and what it drops when it has printed them.
#[derive(Clone)]
pub struct Printer(Sender<(String, Sender<()>)>);

impl Printer {
    pub fn start() -> Result<Self, Failure> {
        let (texts, incoming) = unbounded::<(String, Sender<()>)>();
        let print = move || {
            for (text, _printing) in incoming {
                edit::print(&text);
            }
        };
        match Builder::new().name("events".into()).spawn(print) {
            Ok(_) => Ok(Self(texts)),
            Err(e) => Err(Failure::new(format!("Failed to start a thread: {e}"))),
        }
    }

    /// Prints an event, before what the caller does next unless printing has come to a halt.
    pub fn event(&self, event: &WatchedEvent) {
        let halted = !self.0.is_empty();
        let printed = self.print(format!("\nWATCHER::\n\n{event}\n"));
        if !halted {
            let _ = printed.recv_timeout(PATIENCE);
        }
    }

    /// Waits until everything is printed.
    pub fn finish(&self) {
        let _ = self.print(String::new()).recv();
    }

    /// What it gives is disconnected when the text is printed.
    fn print(&self, text: String) -> Receiver<()> {
        let (printing, printed) = bounded(0);
        let _ = self.0.send((text, printing));
        printed
    }
}
