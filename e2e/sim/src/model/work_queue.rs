//! The model of a shared subscription: one queue, which any connected member empties. Pure.

use mqtt_client::{QoS, Session};

use super::clients::Observations;
use super::script::{Action, CLIENTS, Filter, JOBS, Script};

#[derive(Clone, Copy, Default)]
struct Member {
    is_connected: bool,
    is_persistent: bool,
    is_subscribed: bool,
    was_subscribed: bool,
    /// Whether it has left the group, or lost a connection, in this round.
    has_left: bool,
    has_closed: bool,
}

impl Member {
    fn follow(&mut self, action: Action, is_confirmed: bool) {
        let mut leaves = matches!(action, Action::Unsubscribe(Filter::Shared));
        if let Action::Connect { .. } | Action::Disconnect | Action::Close = action {
            self.has_closed |= self.was_subscribed;
            (self.is_connected, leaves) = (false, !self.is_persistent);
        }
        if let Action::Connect { session, .. } = action {
            leaves |= !matches!(session, Session::Resumed { .. });
            (self.is_connected, self.is_persistent) = (true, !matches!(session, Session::Clean));
        }
        if let Action::Subscribe(Filter::Shared, _) = action {
            self.is_subscribed |= is_confirmed;
            self.was_subscribed = true;
        }
        self.is_subscribed &= !leaves;
        self.has_left |= leaves;
    }
}

pub(super) fn check(
    script: &Script,
    seen: &Observations,
    is_mosquitto: bool,
) -> Result<(), String> {
    let (mut members, mut queue, mut done) = ([Member::default(); CLIENTS], Vec::new(), Vec::new());
    for (round, steps) in script.rounds().into_iter().enumerate() {
        members = members.map(|it| Member { has_left: !it.is_subscribed, has_closed: false, ..it });
        for index in steps {
            let (step, is_confirmed) = (script.0[index], seen.confirmed.contains_key(&index));
            members[step.client].follow(step.action, is_confirmed);
            let is_job = matches!(step.action, Action::Publish(it) if it.topic == JOBS && it.qos != QoS::AtMostOnce);
            queue.extend((is_job && is_confirmed).then_some(index));
        }
        let has_closed = members.iter().any(|it| it.has_closed);
        for (member, received) in members.iter().zip(&seen.received) {
            for job in received
                .iter()
                .filter(|it| it.round == round && it.delivery.message.topic == JOBS)
                .map(|it| it.delivery)
            {
                if !member.was_subscribed || done.contains(&job.step) {
                    return Err(format!(
                        "job {} reached a second member, or a non-member",
                        job.step
                    ));
                }
                queue.retain(|it| *it != job.step);
                // The acknowledgement may be lost with a connection.
                done.extend(
                    (!has_closed || job.message.qos == QoS::AtMostOnce).then_some(job.step),
                );
            }
        }
        // A group ends with its last member, and a former member completes what it was sent.
        let may_keep = |it: &Member| {
            it.has_closed && !it.is_connected && it.is_persistent && !it.is_subscribed
        };
        let has_offline =
            has_closed || members.iter().any(|it| it.was_subscribed && !it.is_connected);
        if members.iter().all(|it| it.has_left)
            || members.iter().any(may_keep)
            || is_mosquitto && has_offline
        {
            queue.clear();
        }
        if let Some(job) =
            queue.first().filter(|_| members.iter().any(|it| it.is_subscribed && it.is_connected))
        {
            return Err(format!(
                "job {job} reached no member in round {round}, although one is connected"
            ));
        }
    }
    Ok(())
}
