//! Tests of a target that receives data which a correct source never sends.

use std::fs;
use std::io::Write;

use super::*;
use crate::entry::{Entry, Kind, Metadata};
use crate::frames::{Base, Fill, Message, Piece};
use crate::link::{Cuts, Endpoint};

#[tokio::test]
async fn noise_on_the_targets_port_does_not_disturb_a_round() {
    let mut pair = Pair::new().await;
    fs::write(pair.from("file"), "x").unwrap();
    for noise in [&b""[..], b"GET / HTTP/1.1\r\n\r\n", &[0x16, 3, 1, 255, 255], &[0; 100_000]] {
        // The target may close the connection before it has read everything.
        let _ = std::net::TcpStream::connect(pair.target.address().unwrap()).unwrap().write_all(noise);
    }
    pair.check(1, true).await;
}

/// Sends messages in place of the source, and returns the target's result.
async fn receive(pair: &mut Pair, messages: Vec<(Message, &'static [u8])>) -> Result<RoundReport, Error> {
    let settings = pair.source.settings.clone();
    let endpoint = Endpoint::new(&settings, true).await.unwrap();
    let send = async {
        let mut connection = endpoint.connect(&Cuts::default()).await;
        let work = move || {
            connection.greet(&settings, true, None)?;
            connection.send(&Message::Begin { round: Round { number: 1, is_final: true } }, &[])?;
            connection.flush()?;
            while !matches!(connection.receive_result()?, Message::State { .. }) {}
            for (message, data) in messages {
                connection.send(&message, data)?;
            }
            connection.flush()?;
            connection.receive_result()?;
            connection.send(&Message::Finish, &[])?;
            connection.flush()
        };
        tokio::task::spawn_blocking(work).await.unwrap()
    };
    let (answer, received) = tokio::join!(send, pair.target.next_round());
    assert_eq!(answer.is_ok(), received.is_ok(), "{answer:?}, {received:?}");
    received
}

#[tokio::test]
async fn messages_that_do_not_fit_are_refused_and_change_nothing_elsewhere() {
    let mut pair = Pair::new().await;
    fs::write(pair.folder.path().join("outside"), "secret").unwrap();
    fs::write(pair.from("file"), "content").unwrap();
    pair.check(1, false).await;
    let plan = || (Message::Plan { lanes: 0, files: 1, bytes: 1 }, &b""[..]);
    let (path, outside) = (b"file".to_vec(), b"../outside".to_vec());
    let piece = |offset, length| Piece { offset, length, fill: Fill::Data };
    let link = Entry { path: b"a/../../b".to_vec(), kind: Kind::Symlink { to: b"/".to_vec() }, metadata: Metadata::default() };
    let file =
        |path: &[u8]| Message::File { volume: 0, path: path.to_vec(), base: Base::New, metadata: Metadata::default(), has_content: true };
    let hostile: Vec<Vec<(Message, &[u8])>> = vec![
        vec![(Message::Remove { volume: 0, path: path.clone() }, b"")],
        vec![plan(), (Message::Remove { volume: 0, path: outside.clone() }, b"")],
        vec![plan(), (Message::Remove { volume: 0, path: Vec::new() }, b"")],
        vec![plan(), (Message::Remove { volume: 7, path: path.clone() }, b"")],
        vec![plan(), (file(&outside), b"x")],
        vec![plan(), (file(b".roadstead-volume"), b"x")],
        vec![plan(), (Message::Node { volume: 0, entry: link }, b"")],
        vec![plan(), (Message::Link { volume: 0, path: b"new".to_vec(), of: outside }, b"")],
        vec![plan(), (Message::Patch { volume: 0, path: path.clone(), pieces: vec![piece(0, 100)] }, b"short")],
        vec![plan(), (Message::Patch { volume: 0, path: path.clone(), pieces: vec![piece(0, 1)] }, b"long")],
        vec![plan(), (Message::Patch { volume: 0, path: path.clone(), pieces: vec![piece(u64::MAX, 1)] }, b"x")],
        vec![plan(), (Message::Prepare { volume: 0, path, base: Base::Stashed(9), size: 1 }, b"")],
        vec![(Message::Plan { lanes: 255, files: 0, bytes: 0 }, b"")],
        vec![(Message::Done { root: Root([0; 32]) }, b"")],
    ];
    for messages in hostile {
        let sent = format!("{messages:?}");
        let received = receive(&mut pair, messages).await;
        assert!(received.is_err(), "{sent}: {received:?}");
    }
    assert_eq!(fs::read(pair.folder.path().join("outside")).unwrap(), b"secret");
    pair.check(2, true).await;
}

/// Random bytes hardly ever reach the code that writes files. So this test uses damaged frames that can still be decoded.
#[tokio::test]
async fn damaged_frames_cause_no_panic_and_the_next_round_repairs_the_copy() {
    let mut pair = Pair::new().await;
    fs::write(pair.from("f"), vec![1; 100_000]).unwrap();
    pair.check(1, false).await;
    let own = fs::metadata(pair.from("f")).unwrap();
    let metadata = Metadata { mode: 0o700, user: own.uid(), group: own.gid(), ..Metadata::default() };
    let link = Entry { path: b"d".to_vec(), kind: Kind::Symlink { to: b"..".to_vec() }, metadata: metadata.clone() };
    let pieces = vec![Piece { offset: 70_000, length: 1, fill: Fill::Data }, Piece { offset: 9, length: 5_000, fill: Fill::Hole }];
    let valid = [
        Message::Folder { volume: 0, path: b"d".to_vec() },
        Message::Node { volume: 0, entry: link },
        Message::File { volume: 0, path: b"d/new".to_vec(), base: Base::New, metadata, has_content: true },
        Message::Prepare { volume: 0, path: b"f".to_vec(), base: Base::Current, size: 200_000 },
        Message::Patch { volume: 0, path: b"f".to_vec(), pieces },
        Message::Stash { volume: 0, path: b"f".to_vec(), slot: 1 },
        Message::Link { volume: 0, path: b"g".to_vec(), of: b"f".to_vec() },
        Message::Remove { volume: 0, path: b"d/from".to_vec() },
    ];
    let (original, mut refused) = (snapshot(&pair.from("")), 0);
    for seed in 0..40 {
        let mut random = Random(seed);
        let mut messages = vec![(Message::Plan { lanes: 0, files: 1, bytes: 1 }, &b""[..])];
        while messages.len() < 4 {
            let mut frame = Vec::new();
            frames::write(&mut frame, &valid[random.below(valid.len())], b"x").unwrap();
            let at = random.below(frame.len());
            frame[at] ^= 1 << random.below(8);
            messages.extend(frames::read(&mut &frame[..], &mut Vec::new()).map(|message| (message, &b"x"[..])));
        }
        messages.push((Message::Finish, b""));
        println!("seed {seed}: {messages:?}");
        if let Err(error) = receive(&mut pair, messages).await {
            assert!(!error.to_string().contains("panicked"), "{error}");
            refused += 1;
        }
        if seed % 4 == 3 {
            pair.check(2, true).await;
        }
    }
    assert!((1..40).contains(&refused), "{refused} rounds were refused");
    assert_eq!(snapshot(&pair.from("")), original);
    assert_eq!(fs::read_dir(pair.folder.path()).unwrap().count(), 4, "only two volumes and their working files exist");
}
