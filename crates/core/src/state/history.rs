//! The last events of a tenant, stored as encoded bytes to save memory, because a fleet may have a million tenants.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::codec;
use crate::model::{EventKind, MAX_EVENTS_PER_TENANT, MAX_RECURRING_EVENTS, Revision, Timestamp};

/// The number that the state assigns to a principal. Events store this number instead of the name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub(crate) struct PrincipalNumber(pub(crate) u32);

/// The stored form of a [`crate::model::TenantEvent`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct KeptEvent {
    pub(crate) time: Timestamp,
    pub(crate) revision: Revision,
    pub(crate) principal: PrincipalNumber,
    pub(crate) kind: EventKind,
}

/// The encoded events of one tenant, oldest first: `dropped: u8, count: u8, events`. `dropped` is 1 if older events were dropped.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct History(Option<Arc<[u8]>>);

const HEADER: usize = 2;

impl History {
    /// Whether these bytes are an encoded history.
    pub(crate) fn is_valid(bytes: &[u8]) -> bool {
        walk(bytes, |_| ()).is_some()
    }

    /// A history from its encoded bytes; `None` if they are invalid.
    pub(crate) fn from_bytes(bytes: &[u8]) -> Option<Self> {
        Self::is_valid(bytes).then(|| Self((!bytes.is_empty()).then(|| bytes.into())))
    }

    /// The encoded bytes.
    pub(crate) fn as_bytes(&self) -> &[u8] {
        self.0.as_deref().unwrap_or_default()
    }

    /// Adds an event. If the history already has [`MAX_EVENTS_PER_TENANT`] events, the oldest event is dropped.
    pub(crate) fn push(&mut self, event: &KeptEvent) {
        if event.kind.is_recurring() {
            self.make_room_for_recurring();
        }
        let old = self.as_bytes();
        let (dropped, count, events) = match old {
            [dropped, count, events @ ..] => (*dropped, *count, events),
            _ => (0, 0, [].as_slice()),
        };
        let full = usize::from(count) >= MAX_EVENTS_PER_TENANT;
        let kept = if full { codec::read_prefix::<KeptEvent>(events).map_or(events, |(_, rest)| rest) } else { events };
        let mut bytes = Vec::with_capacity(HEADER + kept.len() + 32);
        bytes.extend([dropped | u8::from(full), if full { count } else { count + 1 }]);
        bytes.extend_from_slice(kept);
        codec::write(event, &mut bytes);
        self.0 = Some(bytes.into());
    }

    /// Drops the oldest recurring event if the history has [`MAX_RECURRING_EVENTS`] of them.
    fn make_room_for_recurring(&mut self) {
        let Some((mut events, _)) = self.read() else { return };
        let recurring: Vec<usize> = (0..events.len()).filter(|index| events[*index].kind.is_recurring()).collect();
        if recurring.len() < MAX_RECURRING_EVENTS {
            return;
        }
        events.remove(recurring[0]);
        let mut bytes = vec![1, u8::try_from(events.len()).expect("the count was read from one byte")];
        events.iter().for_each(|event| codec::write(event, &mut bytes));
        self.0 = Some(bytes.into());
    }

    /// The events, oldest first, and whether older events were dropped. `None` if the bytes are invalid.
    pub(crate) fn read(&self) -> Option<(Vec<KeptEvent>, bool)> {
        let mut events = Vec::new();
        let dropped = walk(self.as_bytes(), |event| events.push(event))?;
        Some((events, dropped))
    }
}

/// Calls `each` for every event, oldest first. Returns whether older events were dropped; `None` if the bytes are invalid.
fn walk(bytes: &[u8], mut each: impl FnMut(KeptEvent)) -> Option<bool> {
    let [dropped, count, events @ ..] = bytes else {
        return bytes.is_empty().then_some(false);
    };
    if *dropped > 1 || usize::from(*count) > MAX_EVENTS_PER_TENANT {
        return None;
    }
    let mut rest = events;
    for _ in 0..*count {
        let (event, after) = codec::read_prefix::<KeptEvent>(rest).ok()?;
        each(event);
        rest = after;
    }
    rest.is_empty().then_some(*dropped == 1)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::Incarnation;

    fn event(number: u64) -> KeptEvent {
        let revision = Revision { incarnation: Incarnation(0), index: number };
        KeptEvent { time: Timestamp(number), revision, principal: PrincipalNumber(7), kind: EventKind::Running }
    }

    #[test]
    fn history_keeps_the_newest_events_in_order() {
        let mut history = History::default();
        for number in 0..100 {
            history.push(&event(number));
            let (events, dropped) = history.read().expect("whole");
            let first = (number + 1).saturating_sub(MAX_EVENTS_PER_TENANT as u64);
            assert_eq!(events, (first..=number).map(event).collect::<Vec<_>>());
            assert_eq!(dropped, number >= MAX_EVENTS_PER_TENANT as u64);
        }
    }

    #[test]
    fn invalid_bytes_are_no_history() {
        let mut history = History::default();
        history.push(&event(1));
        let bytes = history.as_bytes().to_vec();
        assert!(History::from_bytes(&bytes).is_some());
        assert!(History::from_bytes(&bytes[..bytes.len() - 1]).is_none());
        assert!(History::from_bytes(&[bytes, vec![0]].concat()).is_none());
    }
}
