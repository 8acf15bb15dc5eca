//! Consumer groups with one member each, which commits an offset once a second at a fixed time,
//! even when responses are late (an open loop, see `paced`).

use std::io::{self, Read, Write};
use std::net::TcpStream;
use std::os::fd::AsFd;
use std::time::{Duration, Instant};

use bytes::Bytes;
use hdrhistogram::Histogram;
use kafka_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use kafka_protocol::messages::leave_group_request::MemberIdentity;
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use kafka_protocol::messages::{
    FindCoordinatorRequest, GroupId, JoinGroupRequest, JoinGroupResponse, LeaveGroupRequest,
    OffsetCommitRequest, SyncGroupRequest, SyncGroupResponse,
};
use kafka_protocol::protocol::StrBytes;
use nix::poll::{PollFd, PollFlags, ppoll};
use nix::sys::time::TimeSpec;

use super::frames::{check_correlation_id, i16_at, i32_at, set_correlation_id};
use super::{PATIENCE, invalid, latency_histogram, record_latency};
use crate::wire::{Connection, frame, group_id, topic_name};

/// How long before a commit to poll the clock instead of sleeping.
const SPIN: Duration = Duration::from_micros(40);

/// How long to wait before a request to a coordinator that is not ready is repeated.
const AGAIN: Duration = Duration::from_millis(20);

/// COORDINATOR_LOAD_IN_PROGRESS, COORDINATOR_NOT_AVAILABLE, NOT_COORDINATOR.
const NOT_YET: [i16; 3] = [14, 15, 16];

const MEMBER_ID_REQUIRED: i16 = 79;

const JOIN: i16 = 9;
const SYNC: i16 = 5;
const LEAVE: i16 = 5;
const COMMIT: i16 = 9;

pub struct CommittingGroups {
    members: Vec<Member>,
    /// The position of the error code in an OffsetCommit response.
    code_position: usize,
}

struct Member {
    group: GroupId,
    id: StrBytes,
    stream: TcpStream,
    commit: Vec<u8>,
    offset_at: usize,
}

#[derive(Clone, Copy, Debug)]
pub struct CommitSchedule {
    /// The number of commits of each member. The latency of the first is not counted.
    pub times: u32,
    pub interval: Duration,
}

impl CommittingGroups {
    /// Creates this number of groups, whose members commit partition 0 of the topic.
    pub fn join(port: u16, count: usize, topic: &str) -> io::Result<Self> {
        let mut joining = Vec::with_capacity(count);
        for number in 0..count {
            let group = group_id(&format!("commits-{number}"));
            let mut connection = Connection::open_to_port(port);
            if number == 0 {
                wait_for_coordinator(&mut connection, &group)?;
            }
            let id = request_member_id(&mut connection, &group)?;
            connection.set_response_timeout(PATIENCE);
            joining.push((group, connection, id));
        }
        for (group, connection, id) in &mut joining {
            connection.send(&frame(JOIN, 1, &join_request(group, id)))?;
        }
        let mut members = Vec::with_capacity(count);
        for (group, mut connection, id) in joining {
            let (_, joined) = connection.receive_response::<JoinGroupResponse>(JOIN);
            check_error_code("JoinGroup", joined.error_code)?;
            let generation = joined.generation_id;
            connection.send(&frame(SYNC, 1, &sync_request(&group, generation, &id)))?;
            let (_, synced) = connection.receive_response::<SyncGroupResponse>(SYNC);
            check_error_code("SyncGroup", synced.error_code)?;
            let (commit, offset_at) = commit_frame(&commit_request(&group, generation, &id, topic));
            let stream = connection.into_stream();
            stream.set_nonblocking(true)?;
            members.push(Member {
                group,
                id,
                stream,
                commit,
                offset_at,
            });
        }
        Ok(Self {
            members,
            // Size, correlation id, tags; throttle time; a topic and its name; a partition and its
            // index.
            code_position: 4 + 4 + 1 + 4 + 1 + 1 + topic.len() + 1 + 4,
        })
    }

    pub fn commit(&mut self, schedule: CommitSchedule) -> io::Result<Histogram<u64>> {
        let began = Instant::now() + Duration::from_millis(2);
        let count = u32::try_from(self.members.len()).map_err(invalid)?;
        let gap = schedule.interval / count;
        let mut latencies = latency_histogram();
        let mut flying: Vec<(usize, Instant, i32)> = Vec::new();
        let mut sent = 0;
        while sent < schedule.times * count || !flying.is_empty() {
            let now = Instant::now();
            while sent < schedule.times * count && began + gap * sent <= now {
                let member = (sent % count) as usize;
                let id = i32::try_from(sent).map_err(invalid)?;
                self.members[member].send(id)?;
                flying.push((member, began + gap * sent, id));
                sent += 1;
            }
            let before = flying.len();
            let mut answered = Vec::new();
            for (at, (member, intended, id)) in flying.iter().enumerate() {
                if self.members[*member].receive(*id, self.code_position)? {
                    answered.push(at);
                    if id >= &i32::try_from(count).map_err(invalid)? {
                        record_latency(&mut latencies, Instant::now() - *intended);
                    }
                }
            }
            for at in answered.into_iter().rev() {
                flying.swap_remove(at);
            }
            if flying.len() < before {
                continue;
            }
            let wait = if sent < schedule.times * count {
                (began + gap * sent).saturating_duration_since(Instant::now())
            } else {
                PATIENCE
            };
            self.wait(&flying, wait.saturating_sub(SPIN))?;
        }
        Ok(latencies)
    }

    /// Commits `times` times in each group without pauses, so that the broker never idles.
    pub fn commit_without_pause(&mut self, times: u32) -> io::Result<()> {
        let mut id = 0;
        for _ in 0..times {
            let first = id;
            for member in &mut self.members {
                member.send(id)?;
                id += 1;
            }
            for (id, member) in (first..).zip(&mut self.members) {
                while !member.receive(id, self.code_position)? {
                    let stream = PollFd::new(member.stream.as_fd(), PollFlags::POLLIN);
                    let limit = Some(TimeSpec::from_duration(PATIENCE));
                    if ppoll(&mut [stream], limit, None)? == 0 {
                        return Err(io::ErrorKind::TimedOut.into());
                    }
                }
            }
        }
        Ok(())
    }

    fn wait(&self, in_flight: &[(usize, Instant, i32)], limit: Duration) -> io::Result<()> {
        if limit.is_zero() {
            return Ok(());
        }
        let sockets = in_flight.iter().map(|(member, _, _)| {
            let stream = &self.members[*member].stream;
            PollFd::new(stream.as_fd(), PollFlags::POLLIN)
        });
        let mut sockets: Vec<_> = sockets.collect();
        let ready = ppoll(&mut sockets, Some(TimeSpec::from_duration(limit)), None)?;
        if ready == 0 && limit > PATIENCE / 2 {
            return Err(io::ErrorKind::TimedOut.into());
        }
        Ok(())
    }

    pub fn leave(self) -> io::Result<()> {
        for mut member in self.members {
            member.stream.set_nonblocking(false)?;
            let identity = MemberIdentity::default().with_member_id(member.id);
            let request = LeaveGroupRequest::default()
                .with_group_id(member.group)
                .with_members(vec![identity]);
            member.stream.write_all(&frame(LEAVE, 1, &request))?;
            // The first byte of the response shows that the member has left.
            let mut first = [0];
            member.stream.read_exact(&mut first)?;
        }
        Ok(())
    }
}

impl Member {
    fn send(&mut self, correlation_id: i32) -> io::Result<()> {
        set_correlation_id(&mut self.commit, correlation_id);
        let offset = i64::from(correlation_id).to_be_bytes();
        self.commit[self.offset_at..self.offset_at + 8].copy_from_slice(&offset);
        // The socket buffer always has room for such a small request.
        match self.stream.write(&self.commit)? {
            all if all == self.commit.len() => Ok(()),
            part => Err(invalid(format!("only {part} bytes of a commit were sent"))),
        }
    }

    /// Returns whether the response to this commit has arrived.
    fn receive(&mut self, correlation_id: i32, code_position: usize) -> io::Result<bool> {
        let mut response = [0; 1024];
        let read = match self.stream.read(&mut response) {
            Ok(0) => return Err(invalid("the broker closed the connection")),
            Ok(read) => read,
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(false),
            Err(error) => return Err(error),
        };
        let size = usize::try_from(i32_at(&response, 0)).map_err(invalid)?;
        if read != 4 + size || read < code_position + 2 {
            return Err(invalid(format!("a response of {read} bytes to a commit")));
        }
        check_correlation_id(&response, correlation_id)?;
        check_error_code("OffsetCommit", i16_at(&response, code_position))?;
        Ok(true)
    }
}

fn check_error_code(api: &str, code: i16) -> io::Result<()> {
    match code {
        0 => Ok(()),
        code => Err(invalid(format!("error code {code} for {api}"))),
    }
}

fn wait_for_coordinator(connection: &mut Connection, group: &GroupId) -> io::Result<()> {
    let request = FindCoordinatorRequest::default().with_coordinator_keys(vec![group.0.clone()]);
    loop {
        let found = connection.call(4, &request).coordinators.remove(0);
        if !NOT_YET.contains(&found.error_code) {
            return check_error_code("FindCoordinator", found.error_code);
        }
        connection.is_silent(AGAIN);
    }
}

fn request_member_id(connection: &mut Connection, group: &GroupId) -> io::Result<StrBytes> {
    loop {
        let joined = connection.call(JOIN, &join_request(group, &StrBytes::default()));
        match joined.error_code {
            MEMBER_ID_REQUIRED => return Ok(joined.member_id),
            code if NOT_YET.contains(&code) => {
                connection.is_silent(AGAIN);
            }
            code => return Err(invalid(format!("error code {code} for JoinGroup"))),
        }
    }
}

fn join_request(group: &GroupId, member: &StrBytes) -> JoinGroupRequest {
    let protocol = JoinGroupRequestProtocol::default()
        .with_name(StrBytes::from_static_str("range"))
        // Version, no topics, no user data.
        .with_metadata(Bytes::from_static(&[0, 0, 0, 0, 0, 0, 0, 0, 0, 0]));
    JoinGroupRequest::default()
        .with_group_id(group.clone())
        .with_member_id(member.clone())
        // The session must not expire while a broker is suspended between two samples.
        .with_session_timeout_ms(1_800_000)
        .with_rebalance_timeout_ms(60_000)
        .with_protocol_type(StrBytes::from_static_str("consumer"))
        .with_protocols(vec![protocol])
}

fn sync_request(group: &GroupId, generation: i32, member: &StrBytes) -> SyncGroupRequest {
    let assignment = SyncGroupRequestAssignment::default()
        .with_member_id(member.clone())
        .with_assignment(Bytes::from_static(&[0, 0, 0, 0, 0, 0, 0, 0, 0, 0]));
    SyncGroupRequest::default()
        .with_group_id(group.clone())
        .with_generation_id(generation)
        .with_member_id(member.clone())
        .with_protocol_type(Some(StrBytes::from_static_str("consumer")))
        .with_protocol_name(Some(StrBytes::from_static_str("range")))
        .with_assignments(vec![assignment])
}

/// A placeholder offset that equals no other field of the frame.
const MARK: i64 = 0x0123_4567_89ab_cdef;

fn commit_request(
    group: &GroupId,
    generation: i32,
    member: &StrBytes,
    topic: &str,
) -> OffsetCommitRequest {
    let partition = OffsetCommitRequestPartition::default()
        .with_committed_offset(MARK)
        .with_committed_leader_epoch(-1)
        .with_committed_metadata(Some(StrBytes::default()));
    let topic = OffsetCommitRequestTopic::default()
        .with_name(topic_name(topic))
        .with_partitions(vec![partition]);
    OffsetCommitRequest::default()
        .with_group_id(group.clone())
        .with_generation_id_or_member_epoch(generation)
        .with_member_id(member.clone())
        .with_topics(vec![topic])
}

/// The frame of an OffsetCommit request, and the position of its offset.
fn commit_frame(commit: &OffsetCommitRequest) -> (Vec<u8>, usize) {
    let bytes = frame(COMMIT, 0, commit);
    let offset_at = bytes
        .windows(8)
        .position(|window| window == MARK.to_be_bytes())
        .expect("the offset is in the frame");
    (bytes, offset_at)
}

#[cfg(test)]
mod tests {
    use kafka_protocol::protocol::Decodable;

    use super::*;

    #[test]
    fn the_offset_of_an_encoded_commit_can_be_replaced() {
        let group = group_id("g");
        let member = StrBytes::from_static_str("m");
        let (mut bytes, at) = commit_frame(&commit_request(&group, 3, &member, "t"));
        bytes[at..at + 8].copy_from_slice(&77_i64.to_be_bytes());
        let mut body = Bytes::from(bytes).slice(4..);
        let header = kafka_protocol::messages::RequestHeader::decode(&mut body, 2).unwrap();
        assert_eq!(header.request_api_version, COMMIT);
        let request = OffsetCommitRequest::decode(&mut body, COMMIT).unwrap();
        assert_eq!(request.topics[0].partitions[0].committed_offset, 77);
        assert_eq!(request.generation_id_or_member_epoch, 3);
    }
}
