//! The SASL GSSAPI mechanism (RFC 4752): both sides establish a security context, then negotiate a
//! security layer. Only "no security layer" is supported. Pure.

use std::fmt;

/// The bit for "no security layer", and a maximum buffer size of 0.
const NO_SECURITY_LAYER: [u8; 4] = [1, 0, 0, 0];

/// The GSS-API security context of one connection. [`super::login`] implements it with the system
/// library.
pub trait Context: fmt::Debug + Send {
    /// Processes the peer's token. Returns the reply, which may be empty, and whether the context
    /// is established.
    fn step(&mut self, token: &[u8]) -> Result<(Vec<u8>, bool), String>;
    fn wrap(&self, message: &[u8]) -> Result<Vec<u8>, String>;
    fn unwrap(&self, wrapped: &[u8]) -> Result<Vec<u8>, String>;
    /// The initiator's principal, once the context is established.
    fn peer(&self) -> Option<&str>;
}

/// The server side of an exchange.
#[derive(Debug)]
pub struct Acceptor {
    context: Box<dyn Context>,
    expected: Expected,
}

#[derive(Debug, Clone, Copy)]
enum Expected {
    ContextToken,
    /// The empty response to the final context token.
    EmptyResponse,
    SecurityLayer,
}

/// The result of processing a token.
#[derive(Debug, PartialEq, Eq)]
pub enum Step {
    Token(Vec<u8>),
    /// The client has authenticated as this principal.
    Done(String),
}

impl Acceptor {
    pub fn new(context: Box<dyn Context>) -> Self {
        Self { context, expected: Expected::ContextToken }
    }

    pub fn answer(&mut self, token: &[u8]) -> Result<Step, String> {
        match self.expected {
            Expected::ContextToken => {
                let (reply, is_established) = self.context.step(token)?;
                if is_established && reply.is_empty() {
                    return self.offer();
                }
                if is_established {
                    self.expected = Expected::EmptyResponse;
                }
                Ok(Step::Token(reply))
            }
            Expected::EmptyResponse if token.is_empty() => self.offer(),
            Expected::EmptyResponse => Err("expected an empty GSSAPI token".into()),
            Expected::SecurityLayer => {
                // An authorization ID may follow. It is ignored, so a client cannot impersonate
                // another.
                let choice = self.context.unwrap(token)?;
                if choice.first() != Some(&NO_SECURITY_LAYER[0]) {
                    return Err(
                        "the client chose a SASL security layer that was not offered".into()
                    );
                }
                let peer = self.context.peer().ok_or("the client has no principal")?;
                Ok(Step::Done(peer.to_owned()))
            }
        }
    }

    fn offer(&mut self) -> Result<Step, String> {
        self.expected = Expected::SecurityLayer;
        self.context.wrap(&NO_SECURITY_LAYER).map(Step::Token)
    }
}

/// The client side of an exchange.
#[derive(Debug)]
pub struct Initiator {
    context: Box<dyn Context>,
    has_context: bool,
    is_done: bool,
}

impl Initiator {
    pub fn new(context: Box<dyn Context>) -> Self {
        Self { context, has_context: false, is_done: false }
    }

    /// Returns the response to a token. Pass an empty token to start the exchange.
    pub fn answer(&mut self, token: &[u8]) -> Result<Vec<u8>, String> {
        if !self.has_context {
            let (reply, is_established) = self.context.step(token)?;
            self.has_context = is_established;
            return Ok(reply);
        }
        let offer = self.context.unwrap(token)?;
        if offer.first().is_none_or(|offered| offered & NO_SECURITY_LAYER[0] == 0) {
            return Err("the server requires a SASL security layer, which is not supported".into());
        }
        self.is_done = true;
        self.context.wrap(&NO_SECURITY_LAYER)
    }

    /// Whether the last response was the final one.
    pub fn is_done(&self) -> bool {
        self.is_done
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Wraps by reversing the bytes. The number determines which steps produce a token.
    #[derive(Debug)]
    struct FakeContext(usize);

    impl Context for FakeContext {
        fn step(&mut self, token: &[u8]) -> Result<(Vec<u8>, bool), String> {
            assert!(token.is_empty() || token == b"context");
            let reply = if self.0 > 0 { b"context".to_vec() } else { Vec::new() };
            // Established once a token arrives, or at once without mutual authentication.
            let is_established = !token.is_empty() || self.0 == 1;
            self.0 = self.0.saturating_sub(if token.is_empty() { 2 } else { 1 });
            Ok((reply, is_established))
        }

        fn wrap(&self, message: &[u8]) -> Result<Vec<u8>, String> {
            Ok(message.iter().rev().copied().collect())
        }

        fn unwrap(&self, wrapped: &[u8]) -> Result<Vec<u8>, String> {
            self.wrap(wrapped)
        }

        fn peer(&self) -> Option<&str> {
            Some("bob@REALM")
        }
    }

    #[test]
    fn an_exchange_yields_the_client_principal() {
        // With and without mutual authentication.
        for (initiator_steps, acceptor_steps) in [(2, 1), (1, 0)] {
            let mut initiator = Initiator::new(Box::new(FakeContext(initiator_steps)));
            let mut acceptor = Acceptor::new(Box::new(FakeContext(acceptor_steps)));
            let (mut token, mut round_trips) = (Vec::new(), 0);
            let peer = loop {
                token = initiator.answer(&token).unwrap();
                match acceptor.answer(&token).unwrap() {
                    Step::Token(reply) => token = reply,
                    Step::Done(peer) => break peer,
                }
                round_trips += 1;
                assert!(round_trips < 5);
            };
            assert_eq!(peer, "bob@REALM");
        }
    }

    #[test]
    fn a_security_layer_is_rejected() {
        let mut server = Acceptor::new(Box::new(FakeContext(0)));
        assert_eq!(server.answer(b"context"), Ok(Step::Token(vec![0, 0, 0, 1])));
        assert!(server.answer(&[0, 0, 0, 4]).unwrap_err().contains("not offered"));
    }
}
