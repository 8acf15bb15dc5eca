//! Passes each request, record and expired timer to the code that handles it.

use std::sync::Arc;
use std::time::Instant;

use super::machine::{
    Deadline, Effect, EventContext, GroupMachine, JournalEntry, TIMER_RETRY_DELAY, member_deadlines,
};
use super::records::{GroupRecord, consumer_records, share_records, streams_records};
use super::requests::{Answer, DeleteTopicOffsets, EndSession, Event, LeaveGroup, LeavingMember};
use super::state::rebalance::Reason;
use barnabas_state_machine::{Machine, Now, Outcome, RequestId};

impl Machine for GroupMachine {
    type Event = Event;
    type Record = JournalEntry;
    type Response = Answer;
    type Effect = Effect;

    fn handle(&mut self, now: Now, request_id: RequestId, event: Event) -> Outcome<Self> {
        self.history.forget_deleted_groups(&self.groups);
        let mut ctx = EventContext::new(now);
        let answer = self.answer(&mut ctx, request_id, event);
        if let Some(answer) = answer {
            ctx.respond(request_id, answer);
        }
        if !ctx.outcome.records.is_empty() {
            self.schedule_offset_expiration(now.instant);
        }
        ctx.outcome
    }

    fn replay(&mut self, entry: &JournalEntry) {
        match entry {
            JournalEntry::Record(record) => self.replay_record(record),
            JournalEntry::Transactional(producer, record) => {
                self.offsets.add_transactional_offset(producer.id, record);
                self.create_group_if_missing(record.group());
            }
            JournalEntry::EndTransaction {
                producer,
                committed,
                ..
            } => self.end_transaction(producer.id, *committed),
        }
    }

    fn state_bytes(&self) -> usize {
        /// The estimated memory of a group without its offsets.
        const GROUP_BYTES: usize = 1 << 10;
        self.offsets.bytes + self.groups.len() * GROUP_BYTES
    }

    fn next_deadline(&self) -> Option<Instant> {
        self.timers.next()
    }

    fn expire_timer(&mut self, now: Now) -> Outcome<Self> {
        let mut ctx = EventContext::new(now);
        let Some(deadline) = self.timers.pop_due(now.instant) else {
            return ctx.outcome;
        };
        let mut expired = vec![deadline.clone()];
        if let Some((group, _)) = deadline.member()
            && self.must_fence_member(&deadline)
        {
            // Members that are removed together cost the group one rebalance.
            expired.extend(self.take_due_member_deadlines(group, now.instant));
            let members = expired.iter().filter_map(Deadline::member);
            let members: Vec<_> = members.map(|(_, member)| member.clone()).collect();
            let causes = expired.iter().zip(&members);
            let causes =
                causes.map(|(missed, member)| self.cause(group, member, reason_of(missed)));
            let causes = causes.collect();
            self.fence(&mut ctx, group, &members);
            self.log_causes_once_appended(&mut ctx, group, causes);
        } else {
            self.expire(&mut ctx, deadline);
        }

        // The timers were removed when they expired. If the log refuses the records, they are set
        // again, or a member whose session has expired would stay in its group for ever.
        self.after_append(&mut ctx, move |machine, ctx, appended| {
            if appended.is_err() {
                let again = ctx.now.instant + TIMER_RETRY_DELAY;
                for deadline in expired {
                    machine.timers.set(deadline, again);
                }
            }
        });
        ctx.outcome
    }
}

impl GroupMachine {
    /// Starts all timers after the log was replayed. This writes no records and sends no responses.
    pub(crate) fn start_timers(&mut self, now: Now) {
        self.is_loading = false;
        let mut ctx = EventContext::new(now);
        self.finish_loading_classic_groups(&mut ctx);
        self.finish_loading_consumer_groups(&ctx);
        self.finish_loading_share_groups(&ctx);
        self.finish_loading_streams_groups(&ctx);
        if !self.groups.is_empty() {
            self.schedule_offset_expiration(now.instant);
        }
        debug_assert!(ctx.outcome.records.is_empty() && ctx.outcome.responses.is_empty());
    }

    /// Handles an expired deadline, except one that removes a member from a consumer group.
    fn expire(&mut self, ctx: &mut EventContext, deadline: Deadline) {
        match deadline {
            Deadline::Session(group, member) => self.expire_session(ctx, &group, &member),
            Deadline::ShareSession(group, member) => {
                self.remove_share_member(ctx, &group, &member, Reason::SessionExpired);
            }
            Deadline::StreamsSession(group, member) => {
                self.remove_streams_member(ctx, &group, &member, Reason::SessionExpired);
            }
            Deadline::StreamsRevocation(group, member) => {
                self.remove_streams_member(ctx, &group, &member, Reason::DidNotRevoke);
            }
            Deadline::StreamsInitialDelay(group) => self.end_initial_delay(ctx, &group),
            Deadline::Join(group) => self.expire_join_phase(ctx, &group),
            Deadline::Sync(group) => self.expire_sync_phase(ctx, &group),
            Deadline::OffsetExpiry => self.expire_offsets(ctx),
            Deadline::OffsetRemoval => {
                let topics = std::mem::take(&mut self.unremoved_topics);
                self.delete_topic_offsets(ctx, DeleteTopicOffsets { topics });
            }
            // The member has met its deadline or was removed.
            Deadline::Revocation(..) | Deadline::MemberJoin(..) | Deadline::MemberSync(..) => {}
        }
    }

    /// Removes a member from a group of any type, without waiting for its session timeout.
    fn end_session(&mut self, ctx: &mut EventContext, EndSession { group, member }: EndSession) {
        if self.share(&group).is_some() {
            self.expire(ctx, Deadline::ShareSession(group, member));
        } else if self.streams(&group).is_some() {
            self.expire(ctx, Deadline::StreamsSession(group, member));
        } else {
            // An expired session does not remove a classic member that is waiting for a response,
            // so the member is made to leave instead.
            let reason = Some("a test has ended the session".into());
            let members = vec![LeavingMember {
                member,
                instance: None,
                reason,
            }];
            self.leave(ctx, LeaveGroup { group, members });
        }
    }

    /// Removes and returns the deadlines that members of a consumer group have missed.
    fn take_due_member_deadlines(&mut self, group: &Arc<str>, now: Instant) -> Vec<Deadline> {
        let members = self.consumer(group).into_iter();
        let members = members.flat_map(|group| group.members.keys());
        let deadlines = members.flat_map(|member| member_deadlines(group, member));
        let due = deadlines.filter(|it| self.timers.is_due(it, now) && self.must_fence_member(it));
        let due: Vec<_> = due.collect();
        due.iter().for_each(|deadline| self.timers.cancel(deadline));
        due
    }

    /// Handles a request. Returns `None` if its response may have to wait.
    fn answer(
        &mut self,
        ctx: &mut EventContext,
        request_id: RequestId,
        event: Event,
    ) -> Option<Answer> {
        Some(match event {
            Event::JoinGroup(req) => {
                self.join(ctx, request_id, req);
                return None;
            }
            Event::SyncGroup(req) => {
                self.sync(ctx, request_id, req);
                return None;
            }
            Event::Heartbeat(req) => {
                // The response depends on no record, so it does not wait for earlier records to be
                // replicated. A member thus keeps its session while offset commits wait for a slow
                // follower.
                let answer = Answer::Heartbeat(self.heartbeat(ctx, &req));
                ctx.outcome.immediate_responses.push((request_id, answer));
                return None;
            }
            Event::LeaveGroup(req) => Answer::LeaveGroup(self.leave(ctx, req)),
            Event::CommitOffsets(req) => Answer::CommitOffsets(self.commit(ctx, req)),
            Event::EndOffsetTransaction(req) => {
                ctx.outcome.records.push(JournalEntry::EndTransaction {
                    producer: req.producer,
                    coordinator_epoch: req.coordinator_epoch,
                    committed: req.committed,
                    timestamp: req.timestamp,
                });
                Answer::EndOffsetTransaction(())
            }
            Event::FetchOffsets(req) => {
                let fetched = self.fetch(&req);
                if let Ok(topics) = &fetched {
                    self.mark_fetched(&req, topics);
                }
                Answer::FetchOffsets(fetched)
            }
            Event::DeleteOffsets(req) => Answer::DeleteOffsets(self.delete_offsets(ctx, &req)),
            Event::ListGroups(req) => Answer::ListGroups(self.list(&req)),
            Event::HasGroup(req) => Answer::HasGroup(self.groups.contains_key(&req.0)),
            Event::FindStarts(req) => Answer::FindStarts(self.find_starts(&req)),
            Event::SummarizeGroups(_) => {
                // This response does not wait for replication either, because metrics are needed
                // most when followers are slow.
                let answer = Answer::SummarizeGroups(self.summarize());
                ctx.outcome.immediate_responses.push((request_id, answer));
                return None;
            }
            Event::ListRebalances(req) => {
                // The history is only in memory, so the response need not wait for replication.
                let answer = Answer::ListRebalances(self.history.list(&req.group, ctx.now.instant));
                ctx.outcome.immediate_responses.push((request_id, answer));
                return None;
            }
            Event::DescribeGroups(req) => Answer::DescribeGroups(self.describe(&req)),
            Event::DeleteGroups(req) => Answer::DeleteGroups(self.delete_groups(ctx, &req)),
            Event::ConsumerHeartbeat(req) => {
                Answer::ConsumerHeartbeat(self.consumer_heartbeat(ctx, &req))
            }
            Event::DescribeConsumerGroups(req) => {
                Answer::DescribeConsumerGroups(self.describe_consumers(&req))
            }
            Event::StoreResolvedRegexes(req) => {
                self.store_regexes(ctx, req);
                Answer::StoreResolvedRegexes(())
            }
            Event::ShareHeartbeat(req) => {
                self.share_heartbeat(ctx, request_id, &req);
                return None;
            }
            Event::DescribeShareGroups(req) => {
                Answer::DescribeShareGroups(self.describe_share_groups(&req))
            }
            Event::ListSharePartitions(req) => {
                let group = self.share(&req.group);
                Answer::ListSharePartitions(group.map(|it| it.partitions.initialized.clone()))
            }
            Event::AlterShareOffsets(req) => {
                Answer::AlterShareOffsets(self.alter_share_offsets(ctx, request_id, &req)?)
            }
            Event::DeleteShareOffsets(req) => {
                Answer::DeleteShareOffsets(self.delete_share_offsets(ctx, request_id, &req)?)
            }
            Event::DeleteShareGroup(req) => {
                Answer::DeleteShareGroup(self.delete_share_group(ctx, request_id, &req)?)
            }
            Event::FinishShareChange(req) => {
                self.finish_share_change(ctx, req);
                Answer::FinishShareChange(())
            }
            Event::StreamsHeartbeat(req) => {
                Answer::StreamsHeartbeat(self.streams_heartbeat(ctx, &req).map(Box::new))
            }
            Event::DescribeStreamsGroups(req) => {
                Answer::DescribeStreamsGroups(self.describe_streams_groups(&req))
            }
            Event::EndSession(req) => {
                self.end_session(ctx, req);
                Answer::EndSession(())
            }
            Event::PeekOffsets(req) => {
                let answer = Answer::PeekOffsets(self.fetch(&req.0));
                ctx.outcome.immediate_responses.push((request_id, answer));
                return None;
            }
            Event::RaiseOffsets(req) => {
                self.raise_offsets(ctx, &req);
                Answer::RaiseOffsets(())
            }
            Event::MirrorOffsets(req) => Answer::MirrorOffsets(self.mirror_offsets(ctx, &req)),
            Event::RestoreOffsets(req) => Answer::RestoreOffsets(self.restore_offsets(ctx, &req)),
            Event::RestoreShareOffsets(req) => {
                Answer::RestoreShareOffsets(self.restore_share_offsets(ctx, request_id, &req.0)?)
            }
            Event::ExpireOffsets(_) => {
                self.expire_offsets(ctx);
                Answer::ExpireOffsets(())
            }
            Event::DeleteTopicOffsets(req) => {
                self.delete_topic_offsets(ctx, req);
                Answer::DeleteTopicOffsets(())
            }
        })
    }

    fn replay_record(&mut self, record: &GroupRecord) {
        match record {
            GroupRecord::OffsetCommit(key, value) => self.replay_commit(key, value.as_ref()),
            GroupRecord::GroupMetadata(key, value) => {
                self.replay_classic(&key.group, value.as_ref());
            }
            share_records!() => self.replay_share(record),
            streams_records!() => self.replay_streams(record),
            consumer_records!() => self.replay_consumer(record),
        }
        if !self.history.is_empty() {
            self.history.record_replayed(record.group(), &self.groups);
        }
    }
}

/// The reason for the removal of a member of a consumer group that has missed a deadline.
fn reason_of(missed: &Deadline) -> Reason {
    if matches!(missed, Deadline::Revocation(..)) {
        Reason::DidNotRevoke
    } else if matches!(missed, Deadline::MemberJoin(..)) {
        Reason::DidNotRejoin
    } else if matches!(missed, Deadline::MemberSync(..)) {
        Reason::DidNotSync
    } else {
        Reason::SessionExpired
    }
}
