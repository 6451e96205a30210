//! Overlaps the two stages of a long job, such as decoding a snapshot and building its tree.
//! Batches are consumed in order, so the result does not depend on the timing.

use std::sync::{Mutex, PoisonError};
use std::{io, mem, panic, thread};

use crossbeam_channel::unbounded;

use super::disk_calls;

/// The batches that exist at once. A job of no more starts no thread.
const BATCHES: usize = 4;

/// Passes a batch on, and replaces it with a new one or one that was consumed.
pub(crate) type Pass<'a, B> = &'a mut dyn FnMut(&mut B) -> io::Result<()>;

/// Runs `produce` on this thread, and `consume` on another one if that can be started. An error of
/// `consume` takes precedence, since it concerns earlier data.
pub(crate) fn run<B: Default + Send>(
    name: &str,
    produce: impl FnOnce(Pass<'_, B>) -> io::Result<()>,
    consume: impl FnMut(&mut B) -> io::Result<()> + Send,
) -> io::Result<()> {
    let consume = Mutex::new(consume);
    let consume = |batch: &mut B| consume.lock().unwrap_or_else(PoisonError::into_inner)(batch);
    thread::scope(|scope| {
        let (submit, submitted) = unbounded();
        let (recycle, recycled) = unbounded();
        let mut job = Some(move || {
            (1..BATCHES).for_each(|_| _ = recycle.send(B::default()));
            for mut batch in submitted {
                consume(&mut batch)?;
                let _ = recycle.send(batch);
            }
            Ok(())
        });
        let mut consumer = None;
        let mut count = 0;
        let produced = produce(&mut |batch| {
            count += 1;
            if let Some(job) = job.take_if(|_| count > BATCHES).map(disk_calls::inherit) {
                consumer = thread::Builder::new().name(name.into()).spawn_scoped(scope, job).ok();
            }
            if consumer.is_none() {
                return consume(batch);
            }
            let _ = submit.send(mem::take(batch));
            *batch = recycled.recv().map_err(io::Error::other)?;
            Ok(())
        });
        drop(submit);
        let consumed = consumer.map_or(Ok(Ok(())), |thread| thread.join());
        consumed.unwrap_or_else(|payload| panic::resume_unwind(payload)).and(produced)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Produces the numbers below `count` and then fails. Consuming `bad` fails too.
    fn numbers(count: usize, bad: usize) -> (Vec<usize>, String) {
        let mut consumed = Vec::new();
        let produce = |pass: Pass<'_, usize>| {
            (0..count).try_for_each(|mut number| pass(&mut number))?;
            Err(io::Error::other("producer"))
        };
        let consume = |number: &mut usize| {
            consumed.push(*number);
            if *number == bad { Err(io::Error::other("consumer")) } else { Ok(()) }
        };
        let error = run("test", produce, consume).unwrap_err();
        (consumed, error.to_string())
    }

    #[test]
    fn the_result_is_that_of_one_thread() {
        for count in 0..4 * BATCHES {
            assert_eq!(numbers(count, count), ((0..count).collect(), "producer".into()));
            for bad in 0..count {
                assert_eq!(numbers(count, bad), ((0..=bad).collect(), "consumer".into()));
            }
        }
    }

    #[test]
    fn a_failed_consumer_stops_the_producer() {
        assert_eq!(numbers(usize::MAX, 100).1, "consumer");
    }
}
