//! Certificates that are replaced, expired, revoked or invalid.

use roadstead_server::config::ServerConfig;
use roadstead_server::lifecycle;
use roadstead_server::server::Server;
use roadstead_server::tls::Tls;

use crate::harness::{Authority, Group, TIMEOUT, expect_done, until, write_files};

/// Whether the client listener of a replica accepts this certificate.
async fn connects(group: &Group, at: usize, pair: &(String, String), authorities: &str) -> bool {
    let folder = tempfile::tempdir().unwrap();
    let tls = Tls::load(write_files(folder.path(), authorities, pair));
    let Ok(tls) = tls else { return false };
    open(&group.replicas[at].client.to_string(), &tls).await.is_ok()
}

/// Opens a TLS connection, and waits until the server has accepted the client's certificate.
async fn open(address: &str, tls: &Tls) -> std::io::Result<tokio_rustls::client::TlsStream<tokio::net::TcpStream>> {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    let tcp = tokio::net::TcpStream::connect(address).await?;
    let name = "replica.roadstead".try_into().unwrap();
    let mut stream = tokio_rustls::TlsConnector::from(tls.current().client.clone()).connect(name, tcp).await?;
    // In TLS 1.3, a refusal arrives after the client's handshake. So the client sends the preface of HTTP/2, and waits for the first byte of the
    // answer.
    stream.write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0").await?;
    let mut first = [0; 1];
    stream.read_exact(&mut first).await?;
    Ok(stream)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_certificates_of_the_trusted_authority_connect() {
    let group = Group::start(1).await;
    let trusted = group.authority.pem();
    assert!(connects(&group, 0, &group.authority.issue("admin", "alice", 1, true), &trusted).await);
    let of_other_authority = Authority::new("unknown").issue("admin", "mallory", 2, true);
    assert!(!connects(&group, 0, &of_other_authority, &trusted).await, "a certificate of another authority was accepted");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn expired_certificate_is_refused_by_client_and_server() {
    let mut group = Group::start(1).await;
    let folder = tempfile::tempdir().unwrap();
    let expired = group.authority.issue("admin", "late", 3, false);
    let refused = Tls::load(write_files(folder.path(), &group.authority.pem(), &expired)).unwrap_err().to_string();
    assert!(refused.contains("expired"), "{refused}");

    let own = group.authority.issue("replica", "r0", 4, false);
    group.kill(0).await;
    std::fs::write(&group.replicas[0].files.certificate, own.0).unwrap();
    std::fs::write(&group.replicas[0].files.key, own.1).unwrap();
    let refused = Server::start(group.config(0)).await.unwrap_err().to_string();
    assert!(refused.contains("expired") && refused.contains("renew"), "{refused}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn revoking_a_certificate_closes_its_open_connections() {
    use tokio::io::AsyncReadExt;
    let group = Group::start(1).await;
    let replica = &group.replicas[0];
    let folder = tempfile::tempdir().unwrap();
    let pair = group.authority.issue("admin", "bob", 77, true);
    let tls = Tls::load(write_files(folder.path(), &group.authority.pem(), &pair)).unwrap();
    let mut connection = open(&replica.client.to_string(), &tls).await.unwrap();
    std::fs::write(replica.files.revocations.as_ref().unwrap(), group.authority.revoke(&[77])).unwrap();

    let closed = async {
        let mut rest = Vec::new();
        // The stream ends, or returns an error.
        let _ = connection.read_to_end(&mut rest).await;
    };
    tokio::time::timeout(TIMEOUT, closed).await.expect("the connection of a revoked certificate is closed");
    assert!(open(&replica.client.to_string(), &tls).await.is_err(), "a revoked certificate was accepted");
    assert!(connects(&group, 0, &group.authority.issue("admin", "carol", 78, true), &group.authority.pem()).await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn authority_can_be_replaced_without_an_outage() {
    let mut group = Group::start(3).await;
    group.make_fleet(1).await;
    let next = Authority::new("next");
    let both = format!("{}{}", group.authority.pem(), next.pem());
    let mut placed = 0;

    // 1. All replicas trust both authorities. 2. All replicas get certificates of the new authority. 3. All replicas trust only the new authority.
    for replica in &group.replicas {
        std::fs::write(&replica.files.authorities, &both).unwrap();
    }
    reloaded(&group, &next, &both).await;
    for number in 0..3 {
        let (certificate, key) = next.issue("replica", &format!("r{number}"), 200 + number as u64, true);
        // Between the two writes, certificate and key do not match, and the previous certificate stays in use.
        std::fs::write(&group.replicas[number].files.certificate, certificate).unwrap();
        std::fs::write(&group.replicas[number].files.key, key).unwrap();
        expect_done(group.place(number, &format!("during-{placed}")).await);
        placed += 1;
    }
    for replica in &group.replicas {
        let handle = replica.server().tls().clone();
        let files = replica.files.clone();
        let wanted = std::fs::read(&files.certificate).unwrap();
        until("the new certificate is in use", || async {
            let _ = handle.reload();
            (std::fs::read(&files.certificate).unwrap() == wanted && handle.reload().is_ok_and(|changed| !changed)).then_some(())
        })
        .await;
        std::fs::write(&files.authorities, next.pem()).unwrap();
    }
    let old = group.authority.issue("admin", "old", 9, true);
    until("the old authority is no longer trusted", || async { (!connects(&group, 0, &old, &both).await).then_some(()) }).await;
    group.leader().await;
    for number in 0..3 {
        expect_done(group.place(number, &format!("after-{number}")).await);
    }
    group.authority = next;
}

/// Waits until every replica accepts a certificate of this authority.
async fn reloaded(group: &Group, authority: &Authority, trusted: &str) {
    let pair = authority.issue("admin", "probe", 300, true);
    for at in 0..group.replicas.len() {
        until("the new authority is trusted", || async { connects(group, at, &pair, trusted).await.then_some(()) }).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_the_role_replica_can_join() {
    let mut group = Group::start(1).await;
    let new = group.prepare();
    let folder = tempfile::tempdir().unwrap();
    let admin = group.authority.issue("admin", "alice", 5, true);
    let tls = Tls::load(write_files(folder.path(), &group.authority.pem(), &admin)).unwrap();
    let via = group.replicas[0].peer.to_string();
    let refused = lifecycle::join(&group.replicas[new].data, group.replicas[new].info(), group.backend, &via, &tls).await;
    let refused = refused.unwrap_err().to_string();
    assert!(refused.contains("needs the role replica"), "{refused}");
    let config = ServerConfig { tls: write_files(folder.path(), &group.authority.pem(), &admin), ..group.config(0) };
    let refused = Server::start(config).await.unwrap_err().to_string();
    assert!(refused.contains("role admin") && refused.contains("role replica"), "{refused}");
}
