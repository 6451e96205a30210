//! SASL GSSAPI (RFC 4752), by which Kerberos travels: a security context is made, then both sides
//! agree on whether later messages are protected. They never are. Pure.

use std::fmt;

/// Messages are not protected, and need no buffers.
const NO_PROTECTION: [u8; 4] = [1, 0, 0, 0];

/// What the system's library does for one connection.
pub trait Context: fmt::Debug + Send {
    /// Takes the other side's token: ours for it, which may be empty, and whether that is all.
    fn step(&mut self, token: &[u8]) -> Result<(Vec<u8>, bool), String>;
    fn wrap(&self, message: &[u8]) -> Result<Vec<u8>, String>;
    fn unwrap(&self, sealed: &[u8]) -> Result<Vec<u8>, String>;
    /// The principal of who has connected, once that is known.
    fn peer(&self) -> Option<&str>;
}

/// The side that is connected to.
#[derive(Debug)]
pub struct Acceptor {
    context: Box<dyn Context>,
    next: Next,
}

#[derive(Debug, Clone, Copy)]
enum Next {
    Context,
    /// The other side has nothing to say, but it is its turn.
    Nothing,
    Choice,
}

/// What follows from a token.
#[derive(Debug, PartialEq, Eq)]
pub enum Step {
    Token(Vec<u8>),
    /// The other side is this principal.
    Done(String),
}

impl Acceptor {
    pub fn new(context: Box<dyn Context>) -> Self {
        Self { context, next: Next::Context }
    }

    pub fn answer(&mut self, token: &[u8]) -> Result<Step, String> {
        match self.next {
            Next::Context => {
                let (answer, is_all) = self.context.step(token)?;
                if is_all && answer.is_empty() {
                    return self.offer();
                }
                if is_all {
                    self.next = Next::Nothing;
                }
                Ok(Step::Token(answer))
            }
            Next::Nothing if token.is_empty() => self.offer(),
            Next::Nothing => Err("a token too many".into()),
            Next::Choice => {
                // Behind it may stand as whom the client wants to act: it is nobody but itself.
                let choice = self.context.unwrap(token)?;
                if choice.first() != Some(&NO_PROTECTION[0]) {
                    return Err("it wants messages to be protected, which was not offered".into());
                }
                let peer = self.context.peer().ok_or("it has no name")?;
                Ok(Step::Done(peer.to_owned()))
            }
        }
    }

    fn offer(&mut self) -> Result<Step, String> {
        self.next = Next::Choice;
        self.context.wrap(&NO_PROTECTION).map(Step::Token)
    }
}

/// The side that connects.
#[derive(Debug)]
pub struct Initiator {
    context: Box<dyn Context>,
    is_made: bool,
    is_done: bool,
}

impl Initiator {
    pub fn new(context: Box<dyn Context>) -> Self {
        Self { context, is_made: false, is_done: false }
    }

    /// The first token is an answer to an empty one.
    pub fn answer(&mut self, token: &[u8]) -> Result<Vec<u8>, String> {
        if !self.is_made {
            let (answer, is_all) = self.context.step(token)?;
            self.is_made = is_all;
            return Ok(answer);
        }
        let offer = self.context.unwrap(token)?;
        if offer.first().is_none_or(|offered| offered & NO_PROTECTION[0] == 0) {
            return Err("it wants messages to be protected, which no server of ours does".into());
        }
        self.is_done = true;
        self.context.wrap(&NO_PROTECTION)
    }

    /// Whether its last token was the last of all.
    pub fn is_done(&self) -> bool {
        self.is_done
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Seals by turning bytes around, and answers with so many tokens.
    #[derive(Debug)]
    struct Toy(usize);

    impl Context for Toy {
        fn step(&mut self, token: &[u8]) -> Result<(Vec<u8>, bool), String> {
            assert!(token.is_empty() || token == b"context");
            let answer = if self.0 > 0 { b"context".to_vec() } else { Vec::new() };
            // Who connects is done when there is nothing left to say; the other one always is.
            let is_all = !token.is_empty() || self.0 == 1;
            self.0 = self.0.saturating_sub(if token.is_empty() { 2 } else { 1 });
            Ok((answer, is_all))
        }

        fn wrap(&self, message: &[u8]) -> Result<Vec<u8>, String> {
            Ok(message.iter().rev().copied().collect())
        }

        fn unwrap(&self, sealed: &[u8]) -> Result<Vec<u8>, String> {
            self.wrap(sealed)
        }

        fn peer(&self) -> Option<&str> {
            Some("bob@REALM")
        }
    }

    #[test]
    fn both_sides_agree() {
        // With proof of the server, and without.
        for (connects, accepts) in [(2, 1), (1, 0)] {
            let mut one = Initiator::new(Box::new(Toy(connects)));
            let mut other = Acceptor::new(Box::new(Toy(accepts)));
            let (mut token, mut turns) = (Vec::new(), 0);
            let peer = loop {
                token = one.answer(&token).unwrap();
                match other.answer(&token).unwrap() {
                    Step::Token(answer) => token = answer,
                    Step::Done(peer) => break peer,
                }
                turns += 1;
                assert!(turns < 5);
            };
            assert_eq!(peer, "bob@REALM");
        }
    }

    #[test]
    fn who_wants_protection_is_told_that_there_is_none() {
        let mut server = Acceptor::new(Box::new(Toy(0)));
        assert_eq!(server.answer(b"context"), Ok(Step::Token(vec![0, 0, 0, 1])));
        assert!(server.answer(&[0, 0, 0, 4]).unwrap_err().contains("not offered"));
    }
}
