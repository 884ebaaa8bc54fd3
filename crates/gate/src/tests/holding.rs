//! Requests wait while their application is stopped, and arrive once.

use super::*;

/// Sends a request as the second one of its connection.
async fn send_second(port: u16, request: &str) -> TcpStream {
    let mut stream = send(port, "GET / HTTP/1.1\r\nhost: other.example\r\n\r\n").await;
    assert!(read_to(&mut stream, ".\n").await.starts_with("HTTP/1.1 404"));
    stream.write_all(request.as_bytes()).await.unwrap();
    stream
}

async fn assert_may_retry(client: &mut TcpStream, why: &str) {
    let answer = read_to(client, ".\n").await;
    assert!(answer.starts_with("HTTP/1.1 503") && answer.contains("retry-after: 1\r\n") && answer.contains(why), "{answer}");
}

#[tokio::test]
async fn held_requests_reach_only_the_next_application_each_once() {
    let (gate, port) = start_gate(Limits::default()).await;
    let source = application(&gate).await;
    assert_eq!(gate.drain(LONG).await, 0);
    let mut clients = Vec::new();
    for number in 0..20 {
        clients.push(get(port, &format!("/{number:02}")).await);
    }
    until_held(&gate, 20).await;
    let (target, mut paths) = (application(&gate).await, Vec::new());
    for _ in 0..20 {
        let (mut stream, head) = next_request(&target).await;
        paths.push(head[5..7].parse::<u32>().unwrap());
        stream.write_all(NO_CONTENT).await.unwrap();
    }
    for client in &mut clients {
        assert_eq!(status_of(client).await, 204);
    }
    paths.sort_unstable();
    assert_eq!(paths, Vec::from_iter(0..20));
    assert!([source, target].into_iter().all(|listener| listener.into_std().unwrap().accept().is_err()), "a further request arrived");
}

#[tokio::test]
async fn an_upload_that_is_larger_than_all_buffers_arrives_whole_after_the_hold() {
    let (gate, port) = start_gate(Limits::default()).await;
    let body: Vec<u8> = (0..8_000_000_u32).map(|index| (index % 251) as u8).collect();
    let mut client = send(port, &format!("PUT / HTTP/1.1\r\nhost: shop.example\r\ncontent-length: {}\r\n\r\n", body.len())).await;
    let receive = async {
        until_held(&gate, 1).await;
        let ((mut stream, _), mut received) = (next_request(&application(&gate).await).await, vec![0; body.len()]);
        stream.read_exact(&mut received).await.unwrap();
        stream.write_all(NO_CONTENT).await.unwrap();
        received
    };
    let (sent, received) = tokio::join!(client.write_all(&body), receive);
    assert!(sent.is_ok() && received == body);
    assert_eq!(status_of(&mut client).await, 204);
}

#[tokio::test]
async fn a_drain_waits_for_the_end_of_a_slow_download() {
    let (gate, port) = start_gate(Limits::default()).await;
    let (source, mut client) = (application(&gate).await, get(port, "/").await);
    let (mut stream, _) = next_request(&source).await;
    stream.write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 9\r\n\r\nfirst").await.unwrap();
    read_to(&mut client, "first").await;
    let draining = gate.clone();
    let drain = tokio::spawn(async move { draining.drain(LONG).await });
    tokio::task::yield_now().await;
    let _later = get(port, "/").await;
    until_held(&gate, 1).await;
    assert!(!drain.is_finished());
    stream.write_all(b"last").await.unwrap();
    assert_eq!((drain.await.unwrap(), read_to(&mut client, "last").await.len()), (0, 4));
    assert_eq!(stream.read(&mut [0]).await.unwrap(), 0, "an idle connection would delay the application's stop");
}

#[tokio::test]
async fn a_download_outlasts_a_drain_and_fails_if_its_application_breaks_it_off() {
    let (gate, port) = start_gate(Limits::default()).await;
    let (source, mut client) = (application(&gate).await, get(port, "/").await);
    let (mut stream, _) = next_request(&source).await;
    stream.write_all(b"HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n").await.unwrap();
    assert_eq!(gate.drain(Duration::ZERO).await, 1);
    stream.write_all(b"4\r\npart\r\n").await.unwrap();
    read_to(&mut client, "part\r\n").await;
    drop(stream);
    assert_eq!(client.read(&mut [0; 5]).await.unwrap_or(0), 0, "the last chunk would make the part pass for the whole");
}

#[tokio::test]
async fn requests_wait_for_an_application_that_does_not_listen_yet() {
    let ((gate, port), (socket, _)) = (start_gate(Limits::default()).await, closed_port());
    gate.pass(socket.local_addr().unwrap());
    let mut client = send(port, "POST / HTTP/1.1\r\nhost: shop.example\r\ncontent-length: 4\r\n\r\nbody").await;
    until_held(&gate, 1).await;
    let (mut stream, _) = next_request(&socket.listen(8).unwrap()).await;
    assert_eq!(read_to(&mut stream, "body").await, "body");
    stream.write_all(NO_CONTENT).await.unwrap();
    assert_eq!(status_of(&mut client).await, 204);
}

#[tokio::test]
async fn a_request_that_was_sent_on_a_used_connection_is_not_repeated() {
    let (gate, port) = start_gate(Limits::default()).await;
    let (source, mut first) = (application(&gate).await, get(port, "/first").await);
    let (mut stream, _) = next_request(&source).await;
    stream.write_all(b"HTTP/1.1 204 No Content\r\n\r\n").await.unwrap();
    assert_eq!(status_of(&mut first).await, 204);
    let mut second = get(port, "/second").await;
    // On a slow machine, the first connection has been idle for too long.
    let head = tokio::select! {
        Ok(1) = async { stream.peek(&mut [0]).await } => read_to(&mut stream, "\r\n\r\n").await,
        (_, head) = next_request(&source) => head,
    };
    assert!(head.starts_with("GET /second"), "{head}");
    drop(stream);
    assert_eq!(status_of(&mut second).await, 502);
    assert!(source.into_std().unwrap().accept().is_err(), "the request was repeated");
}

#[tokio::test]
async fn the_request_of_a_client_that_gives_up_frees_its_place_and_never_arrives() {
    let (gate, port) = start_gate(Limits { requests: 1, ..Limits::default() }).await;
    let request = "POST /gone HTTP/1.1\r\nhost: shop.example\r\ncontent-length: 4\r\n\r\nbody";
    for is_first in [true, false] {
        let client = if is_first { send(port, request).await } else { send_second(port, request).await };
        until_held(&gate, 1).await;
        drop(client);
        until_held(&gate, 0).await;
    }
    let _patient = get(port, "/patient").await;
    until_held(&gate, 1).await;
    assert!(next_request(&application(&gate).await).await.1.starts_with("GET /patient"));
}

#[tokio::test]
async fn a_request_beyond_the_number_or_the_memory_is_refused_and_the_others_stay() {
    let (gate, port) = start_gate(Limits { requests: 2, bytes: 100 << 10, time: LONG }).await;
    let _first = get(port, "/").await;
    until_held(&gate, 1).await;
    let upload = "PUT / HTTP/1.1\r\nhost: shop.example\r\ntransfer-encoding: chunked\r\n\r\n0\r\n\r\n";
    assert_may_retry(&mut send_second(port, upload).await, "too many requests wait").await;
    let _second = get(port, "/").await;
    until_held(&gate, 2).await;
    assert_may_retry(&mut get(port, "/").await, "too many requests wait").await;
    assert_eq!(gate.held(), 2);
}

#[tokio::test]
async fn a_hold_ends_although_the_application_never_listens() {
    let ((gate, port), (socket, _)) = (start_gate(Limits { time: Duration::from_millis(50), ..Limits::default() }).await, closed_port());
    gate.pass(socket.local_addr().unwrap());
    assert_may_retry(&mut get(port, "/").await, "has not started in time").await;
    assert_eq!(gate.held(), 0);
}

#[tokio::test]
async fn a_gate_that_refuses_answers_held_and_new_requests() {
    let (gate, port) = start_gate(Limits::default()).await;
    let mut held = get(port, "/").await;
    until_held(&gate, 1).await;
    gate.refuse();
    assert_may_retry(&mut held, "is stopped").await;
    assert_may_retry(&mut get(port, "/").await, "is stopped").await;
}

#[tokio::test]
async fn a_refused_upload_gets_its_answer_and_learns_whether_its_connection_stays_open() {
    let (gate, port) = start_gate(Limits::default()).await;
    gate.refuse();
    let head = "PUT / HTTP/1.1\r\nhost: shop.example\r\ncontent-length: 8000000\r\n";
    let mut client = send(port, &format!("{head}\r\n{}", "x".repeat(8_000_000))).await;
    assert_may_retry(&mut client, "is stopped").await;
    client.write_all(format!("{head}expect: 100-continue\r\n\r\n").as_bytes()).await.unwrap();
    assert_may_retry(&mut client, "connection: close").await;
}

#[tokio::test]
async fn a_lull_without_patience_holds_although_a_request_is_long() {
    let (gate, port) = start_gate(Limits::default()).await;
    let (application, _slow) = (application(&gate).await, get(port, "/").await);
    let _in_flight = next_request(&application).await;
    let pause = gate.clone().lull(Duration::ZERO).await;
    let _held = get(port, "/held").await;
    until_held(&gate, 1).await;
    drop(pause);
    assert!(next_request(&application).await.1.starts_with("GET /held"));
}

#[tokio::test]
async fn the_requests_of_a_drain_that_was_given_up_count_as_long_and_for_the_next_drain() {
    let (gate, port) = start_gate(Limits::default()).await;
    let application = application(&gate).await;
    let mut client = get(port, "/").await;
    let (mut in_flight, _) = next_request(&application).await;
    let is_long = async {
        while gate.long_requests() == 0 {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::select! {
        biased;
        _ = gate.drain(LONG) => panic!("the request is in flight"),
        () = is_long => {}
    }
    assert_eq!(gate.drain(Duration::ZERO).await, 1);
    in_flight.write_all(NO_CONTENT).await.unwrap();
    assert_eq!(status_of(&mut client).await, 204);
}
