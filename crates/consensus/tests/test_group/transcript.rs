//! The outputs of replicas as lines of text.

use roadstead_consensus::interface::Output;

/// An output as one line of a transcript.
pub fn describe(output: &Output) -> String {
    match output {
        Output::Send { to, messages } => {
            let kinds: Vec<String> = messages.iter().map(|bytes| describe_message(bytes)).collect();
            format!("-> {}: {}", to.0, kinds.join(", "))
        }
        Output::Persist { number, write } => {
            let entries: Vec<String> = write.entries.iter().map(|entry| format!("{}/{}", entry.term, entry.index)).collect();
            let hard_state = write.hard_state.map(|h| format!(" term {} vote {} commit {}", h.term, h.vote, h.commit)).unwrap_or_default();
            let begins = write.begins_after.map(|index| format!(" begins after {index}")).unwrap_or_default();
            format!("persist {number}:{begins} entries [{}]{hard_state}", entries.join(" "))
        }
        Output::Applied { index, applied, .. } => format!("applied {index}: {} outcomes", applied.outcomes.len()),
        Output::StateReplaced { revision, .. } => format!("replaced by {revision}"),
        Output::Answer { ticket, answer } => format!("answer {}: {answer:?}", ticket.0),
        Output::ReadReady { ticket, revision } => format!("read {} may see {revision}", ticket.0),
        Output::FetchSnapshot { from, term, index } => format!("fetch snapshot {term}/{index} of {}", from.0),
        Output::TakeSnapshot { term, index, .. } => format!("take snapshot {term}/{index}"),
        Output::Compact { through } => format!("compact through {through}"),
        Output::StatusChanged(status) => {
            let (voters, learners): (Vec<u64>, Vec<u64>) =
                (status.membership.voters.keys().map(|id| id.0).collect(), status.membership.learners.keys().map(|id| id.0).collect());
            let leader = status.leader.map_or("none".to_owned(), |id| id.0.to_string());
            format!("status: leading {} leader {leader} term {} voters {voters:?} learners {learners:?}", status.leading, status.term)
        }
        Output::Removed => "removed".to_owned(),
        Output::Alarm { problem, fatal } => format!("alarm (fatal: {fatal}): {problem}"),
    }
}

fn describe_message(bytes: &[u8]) -> String {
    use protobuf::Message as _;
    if bytes[0] != 0 {
        let names = ["Raft", "Digest", "Removed", "SnapshotFailed", "FetchingSnapshot", "AskToStop"];
        return names[usize::from(bytes[0])].to_owned();
    }
    let message = raft::eraftpb::Message::parse_from_bytes(&bytes[17..]).unwrap();
    let kind = format!("{:?}", message.get_msg_type());
    let kind = kind.strip_prefix("Msg").unwrap_or(&kind);
    let entries: Vec<String> = message.get_entries().iter().map(|entry| format!("{}/{}", entry.term, entry.index)).collect();
    let entries = if entries.is_empty() { String::new() } else { format!(" [{}]", entries.join(" ")) };
    let reject = if message.reject { " rejected" } else { "" };
    format!("{kind} t{} {}/{}{entries} c{}{reject}", message.term, message.log_term, message.index, message.commit)
}
