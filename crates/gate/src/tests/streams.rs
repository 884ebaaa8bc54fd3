//! A drain ends WebSockets and event streams cleanly.

use proptest::prelude::*;

use super::*;
use crate::tunnel::{CLOSE_FOR_RESTART, copy_frames};

const UPGRADE: &str = "connection: upgrade\r\nupgrade: websocket\r\n\r\n";

#[tokio::test]
async fn a_websocket_is_closed_after_its_present_frame_and_its_last_messages_arrive() {
    let (gate, port) = start_gate(Limits::default()).await;
    let (source, mut client) = (application(&gate).await, send(port, &format!("GET / HTTP/1.1\r\nhost: shop.example\r\n{UPGRADE}")).await);
    let (mut stream, _) = next_request(&source).await;
    stream.write_all(format!("HTTP/1.1 101 Switching Protocols\r\n{UPGRADE}").as_bytes()).await.unwrap();
    assert_eq!(status_of(&mut client).await, 101);
    // The first part is larger than the gate's buffer, so the client sees that the frame has begun.
    let frame = frame(0x81, 20_000);
    stream.write_all(&frame[..19_000]).await.unwrap();
    client.peek(&mut [0]).await.unwrap();
    let close = async {
        stream.write_all(&[&frame[19_000..], &frame].concat()).await.unwrap();
        let mut received = vec![0; frame.len() + CLOSE_FOR_RESTART.len()];
        client.read_exact(&mut received).await.unwrap();
        assert!(received == [&frame[..], &CLOSE_FOR_RESTART].concat());
        client.write_all(b"last").await.unwrap();
        assert_eq!(read_to(&mut stream, "last").await, "last");
        drop(stream);
        assert_eq!(client.read(&mut [0]).await.unwrap(), 0);
    };
    assert_eq!(tokio::join!(gate.drain(LONG), close).0, 0);
}

#[tokio::test]
async fn a_drain_ends_events_that_a_client_would_ask_for_again_and_no_others() {
    for (method, left) in [("GET", 0), ("POST", 1)] {
        let (gate, port) = start_gate(Limits::default()).await;
        let source = application(&gate).await;
        let mut client = send(port, &format!("{method} / HTTP/1.1\r\nhost: shop.example\r\n\r\n")).await;
        let (mut stream, _) = next_request(&source).await;
        stream.write_all(b"HTTP/1.1 200 OK\r\ncontent-type: text/event-stream\r\n\r\ndata: 1\n\n").await.unwrap();
        read_to(&mut client, "data: 1\n\n\r\n").await;
        assert_eq!(gate.drain(if left == 0 { LONG } else { Duration::from_millis(20) }).await, left);
        let _gate_has_closed = stream.write_all(b"data: 2\n\n").await;
        drop(stream);
        assert_eq!(read_to(&mut client, "0\r\n\r\n").await.contains("data: 2"), left == 1);
    }
}

/// A frame without a mask. Its payload consists of bytes that would be the head of a closing frame.
fn frame(first: u8, length: usize) -> Vec<u8> {
    let head = match (u8::try_from(length), u16::try_from(length)) {
        (Ok(length @ ..126), _) => vec![first, length],
        (_, Ok(length)) => [&[first, 126][..], &length.to_be_bytes()].concat(),
        _ => [&[first, 127][..], &(length as u64).to_be_bytes()].concat(),
    };
    [head, vec![0x88; length]].concat()
}

/// What [`copy_frames`] writes without a drain, if it reads `chunk` bytes at a time.
fn copied(input: &[u8], chunk: usize) -> Vec<u8> {
    let (runtime, mut output) = (tokio::runtime::Builder::new_current_thread().build().unwrap(), Vec::new());
    let mut from = tokio::io::BufReader::with_capacity(chunk, input);
    let _may_end_in_a_head = runtime.block_on(copy_frames(&mut from, &mut output, std::future::pending::<()>()));
    output
}

proptest! {
    #[test]
    fn frames_of_any_length_are_copied_up_to_the_closing_frame(
        lengths in prop::collection::vec(prop_oneof![0..4_usize, 124..129_usize, 65_534..65_538_usize], 0..5),
        chunk in 1..9000_usize,
    ) {
        let frames: Vec<u8> = lengths.iter().flat_map(|length| frame(0x82, *length)).chain(frame(0x88, 2)).collect();
        prop_assert!(copied(&[&frames[..], &frame(0x81, 1)].concat(), chunk) == frames);
    }

    #[test]
    fn any_bytes_are_copied_unchanged_or_cut_off(input in prop::collection::vec(any::<u8>(), 0..600), chunk in 1..40_usize) {
        prop_assert!(input.starts_with(&copied(&input, chunk)));
    }
}
