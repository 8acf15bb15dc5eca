//! Executes the requests of one connection, and keeps their responses in order while they wait.

use std::collections::VecDeque;
use std::io;
use std::time::Instant;

use protocol_tests::load::frames::{FETCH_VERSION, PRODUCE_VERSION, i16_at, i32_at};
use protocol_tests::load::invalid;

use super::connection::{ResponsePart, Responses};
use super::cursor::Cursor;
use super::fetch::{Session, WaitingFetch};
use super::produce::{Produced, produce};
use super::topics::Topics;
use super::{follower, setup};

const PRODUCE: i16 = 0;
const FETCH: i16 = 1;

#[derive(Default)]
pub(super) struct Client {
    waiting: VecDeque<Waiting>,
    session: Session,
}

/// What a response waits for.
enum Waiting {
    Turn(Vec<u8>),
    Followers(Produced),
    Records(WaitingFetch),
}

impl Client {
    /// Executes a request frame with its size field.
    pub(super) fn execute(&mut self, topics: &mut Topics, frame: &mut [u8]) -> io::Result<()> {
        if frame.len() < 14 {
            return Err(invalid("a request without a header"));
        }
        let key = i16_at(frame, 4);
        let version = i16_at(frame, 6);
        let correlation = i32_at(frame, 8);
        let waiting = match (key, version) {
            (PRODUCE, 9..=PRODUCE_VERSION) => {
                Waiting::Followers(produce(topics, (version, correlation), body_of(frame)?.1)?)
            }
            (FETCH, 15..=FETCH_VERSION) => {
                let (follower, body) = body_of(frame)?;
                Waiting::Records(self.session.update(topics, (follower, correlation), body)?)
            }
            _ => Waiting::Turn(setup::respond(topics, frame)?),
        };
        self.waiting.push_back(waiting);
        Ok(())
    }

    pub(super) fn is_waiting(&self) -> bool {
        !self.waiting.is_empty()
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        match self.waiting.front()? {
            Waiting::Records(fetch) => Some(fetch.deadline),
            Waiting::Turn(_) | Waiting::Followers(_) => None,
        }
    }

    /// Moves the responses that are ready to `out`.
    pub(super) fn respond(&mut self, topics: &Topics, out: &mut Responses) -> io::Result<()> {
        while let Some(next) = self.waiting.pop_front_if(|it| match it {
            Waiting::Turn(_) => true,
            Waiting::Followers(produced) => produced.is_ready(topics),
            Waiting::Records(fetch) => {
                self.session.has_records(topics) || fetch.deadline <= Instant::now()
            }
        }) {
            let response = match next {
                Waiting::Turn(response) => response,
                Waiting::Followers(produced) => produced.response,
                Waiting::Records(fetch) => {
                    self.session.respond(topics, &fetch, out)?;
                    continue;
                }
            };
            // Small responses that are ready at the same time are sent in one write.
            match out.back_mut() {
                Some(ResponsePart::Bytes(bytes)) if bytes.len() < 32 << 10 => {
                    bytes.extend(response)
                }
                _ => out.push_back(ResponsePart::Bytes(response)),
            }
        }
        Ok(())
    }
}

/// Returns the node that has sent a flexible request, if it is a follower, and the body.
fn body_of(frame: &mut [u8]) -> io::Result<(Option<usize>, Cursor<'_>)> {
    let length = usize::try_from(i16_at(frame, 12)).unwrap_or(0);
    let mut cursor = Cursor::new(&mut frame[14..]);
    let follower = match *cursor.take(length)? {
        [follower::MARK, node] => Some(node.into()),
        _ => None,
    };
    cursor.skip_tags()?;
    Ok((follower, cursor))
}
