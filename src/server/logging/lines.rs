//! A bounded buffer of log lines. Callers append and never block; a single writer thread waits for
//! the disk or pipe. Lines are dropped if the buffer is full or the write fails, and their number
//! is logged after the next successful write.

use std::io::{self, Write};
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// The buffer between the logging threads and the writer.
pub struct Lines {
    /// The limit in bytes, which the last line may exceed.
    capacity: usize,
    state: Mutex<State>,
    /// Signalled when lines arrive and when the writer becomes idle.
    changed: Condvar,
}

struct State {
    text: Vec<u8>,
    /// Lines dropped since the buffer filled up.
    dropped: u64,
    /// The writer is still writing its last batch.
    writing: bool,
}

impl State {
    fn is_idle(&self) -> bool {
        !self.writing && self.text.is_empty()
    }
}

impl Lines {
    pub const fn new(capacity: usize) -> Self {
        let state = State { text: Vec::new(), dropped: 0, writing: false };
        Self { capacity, state: Mutex::new(state), changed: Condvar::new() }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Waits up to `timeout` for all buffered lines to be written.
    pub fn flush(&self, timeout: Duration) {
        let is_busy = |state: &mut State| !state.is_idle();
        drop(self.changed.wait_timeout_while(self.lock(), timeout, is_busy));
    }

    /// Runs the writer forever. `report_dropped` must log the number of dropped lines.
    pub fn write_to(&self, mut to: impl Write, report_dropped: impl Fn(u64)) {
        let (mut text, mut dropped) = (Vec::new(), 0);
        loop {
            dropped += self.take(&mut text);
            let unwritten = write(&mut to, &text);
            dropped += unwritten;
            if dropped > 0 && unwritten == 0 {
                report_dropped(std::mem::take(&mut dropped));
            }
        }
    }

    /// Waits for lines and moves them into `text`. Returns the number dropped after them.
    fn take(&self, text: &mut Vec<u8>) -> u64 {
        text.clear();
        let mut state = self.lock();
        state.writing = false;
        if state.text.is_empty() {
            self.changed.notify_all();
        }
        let is_empty = |state: &mut State| state.text.is_empty();
        let waited = self.changed.wait_while(state, is_empty);
        state = waited.unwrap_or_else(PoisonError::into_inner);
        state.writing = true;
        std::mem::swap(&mut state.text, text);
        std::mem::take(&mut state.dropped)
    }
}

impl Write for &Lines {
    /// Appends one line.
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let mut state = self.lock();
        if state.text.len() >= self.capacity {
            state.dropped += 1;
            return Ok(line.len());
        }
        let was_idle = state.is_idle();
        state.text.extend_from_slice(line);
        drop(state);
        if was_idle {
            self.changed.notify_all();
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Writes as much as possible and returns the number of unwritten lines.
fn write(to: &mut impl Write, mut lines: &[u8]) -> u64 {
    while !lines.is_empty() {
        match to.write(lines) {
            Ok(written) if written > 0 => lines = &lines[written..],
            Err(e) if e.kind() == io::ErrorKind::Interrupted => {}
            _ => break,
        }
    }
    lines.iter().filter(|byte| **byte == b'\n').count() as u64
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::thread;

    use crossbeam_channel::{Receiver, Sender, bounded, unbounded};

    use super::*;

    const LONG: Duration = Duration::from_secs(60);

    /// An output that waits for a byte allowance before each write.
    struct GatedOutput {
        capacity: Receiver<usize>,
        text: Arc<Mutex<String>>,
    }

    impl Write for GatedOutput {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            let taken = self.capacity.recv().map_err(io::Error::other)?.min(bytes.len());
            self.text.lock().unwrap().push_str(str::from_utf8(&bytes[..taken]).unwrap());
            if taken > 0 { Ok(taken) } else { Err(io::ErrorKind::StorageFull.into()) }
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    /// Returns a six-byte buffer, the sender of write allowances, and the written text.
    fn lines() -> (&'static Lines, Sender<usize>, Arc<Mutex<String>>) {
        let lines: &Lines = Box::leak(Box::new(Lines::new(6)));
        let (allow, capacity) = unbounded();
        let text = Arc::default();
        let output = GatedOutput { capacity, text: Arc::clone(&text) };
        let report_dropped = |dropped| log(lines, &format!("{dropped} dropped"));
        // The thread runs until the process exits.
        thread::spawn(move || lines.write_to(output, report_dropped));
        (lines, allow, text)
    }

    fn log(mut lines: &Lines, line: &str) {
        lines.write_all(format!("{line}\n").as_bytes()).unwrap();
    }

    fn wait_until_taken(lines: &Lines) {
        while !lines.lock().text.is_empty() {
            thread::yield_now();
        }
    }

    #[test]
    fn overflowing_lines_are_dropped_and_reported() {
        let (lines, allow, text) = lines();
        log(lines, "one");
        wait_until_taken(lines);
        for line in ["two", "three", "four", "five"] {
            log(lines, line);
        }
        for _ in 0..3 {
            allow.send(100).unwrap();
        }
        lines.flush(LONG);
        assert_eq!(*text.lock().unwrap(), "one\ntwo\nthree\n2 dropped\n");
    }

    #[test]
    fn lines_dropped_on_a_full_disk_are_reported_after_it_recovers() {
        let (lines, allow, text) = lines();
        for allowances in [&[0][..], &[0], &[100, 100], &[100]] {
            log(lines, "line");
            allowances.iter().for_each(|capacity| allow.send(*capacity).unwrap());
            lines.flush(LONG);
        }
        assert_eq!(*text.lock().unwrap(), "line\n2 dropped\nline\n");
    }

    #[test]
    fn flush_waits_for_the_last_line_until_the_timeout() {
        let (lines, allow, text) = lines();
        lines.flush(LONG);
        log(lines, "last");
        lines.flush(Duration::from_millis(10));
        assert!(text.lock().unwrap().is_empty());
        let (go, gone) = bounded(0);
        thread::spawn(move || {
            gone.recv().unwrap();
            allow.send(100).unwrap();
        });
        go.send(()).unwrap();
        lines.flush(LONG);
        assert_eq!(*text.lock().unwrap(), "last\n");
    }
}
