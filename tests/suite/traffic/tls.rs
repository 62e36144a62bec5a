//! Clients over TLS: the same fates as without, and a handshake that comes to nothing is a refusal
//! that says why.

use super::{
    AOF,
    machine::{Certificate, Redis, agent},
    reasons, written_over_sigkill,
};
use redis_conformance_traffic::{
    Answer, ClientCertificate, Endpoint, Fate, Limits, Tls, TlsVerification, WorkloadKind,
};
use rstest::rstest;

#[tokio::test]
async fn the_fates_of_writes_over_tls_are_exact_over_sigkill_too() {
    let ledger = written_over_sigkill(Redis::start_with_tls(&AOF).await, WorkloadKind::Mixed).await;
    let cut =
        |fate: &Fate| matches!(fate, Fate::Unknown { reason } if !reason.ends_with("(handshake)"));
    assert!(
        ledger.writes.iter().filter(|write| cut(&write.fate)).count() <= 4,
        "{:?}",
        reasons(&ledger)
    );
}

fn trusting(certificate: &Certificate, name: &str) -> Option<Tls> {
    Some(Tls { authority: certificate.pem.clone(), name: Some(name.into()) })
}

#[rstest]
#[tokio::test]
async fn certificates_by_openssl_work_on_both_sides(
    #[values(true, false)] is_ca: bool,
    #[values("TLSv1.2", "TLSv1.3")] version: &str,
) {
    let own = Certificate::by_openssl(is_ca);
    let client_certificate =
        Some(ClientCertificate { chain: own.pem.clone().into(), key: own.key.clone().into() });
    let (redis, client) =
        (Redis::start_by(&["--tls-protocols", version], Some(own)).await, agent().await);
    let endpoint = Endpoint { verify: TlsVerification::Ca, client_certificate, ..redis.endpoint() };
    client.command(&endpoint, &["CONFIG", "SET", "tls-auth-clients", "yes"]).await.expect("asks");
    let reply = client.command(&endpoint, &["PING"]).await.expect("asks");
    assert!(reply.is_pong(), "{reply}");
    let other_ca = Endpoint { tls: trusting(&Certificate::new(), Certificate::NAME), ..endpoint };
    assert!(!client.command(&other_ca, &["PING"]).await.expect("asks").is_pong());
}

#[rstest]
#[case::of_another_authority(true, Certificate::NAME, &[], "not of the authority that is trusted")]
#[case::for_another_name(false, "other.test", &[], "its certificate is not for other.test")]
#[case::without_a_certificate_of_the_client(false, Certificate::NAME, &["--tls-auth-clients", "yes"], "CertificateRequired")]
#[tokio::test]
async fn whoever_is_not_trusted_is_refused_and_told_why(
    #[case] strange: bool,
    #[case] name: &str,
    #[case] args: &[&str],
    #[case] why: &str,
) {
    let (redis, client) = (Redis::start_with_tls(&[]).await, agent().await);
    if let [setting, value] = args {
        client
            .command(&redis.endpoint(), &["CONFIG", "SET", setting.trim_start_matches('-'), value])
            .await
            .expect("asks");
    }
    let own = redis.certificate.as_ref().expect("it speaks TLS");
    let tls = if strange { trusting(&Certificate::new(), name) } else { trusting(own, name) };
    let reply =
        client.command(&Endpoint { tls, ..redis.endpoint() }, &["PING"]).await.expect("asks");
    assert!(matches!(&reply.answer, Answer::Refused(text) if text.contains(why)), "{reply}");
}

#[tokio::test]
async fn where_tls_is_not_spoken_it_is_refused_and_where_it_is_nobody_else_is_answered() {
    let (plain, secured, client) =
        (Redis::start(&[]).await, Redis::start_with_tls(&[]).await, agent().await);
    let tls = secured.endpoint().tls;
    let limits = Limits { connect_ms: 500, answer_ms: 5000 };
    let reply = client
        .command_within(&Endpoint { tls, ..plain.endpoint() }, &["PING"], limits)
        .await
        .expect("asks");
    assert!(
        matches!(&reply.answer, Answer::Refused(text) if text.contains("not speak TLS")),
        "{reply}"
    );
    let reply = client
        .command_within(&Endpoint { tls: None, ..secured.endpoint() }, &["PING"], limits)
        .await
        .expect("asks");
    assert!(
        matches!(&reply.answer, Answer::Unknown(text) if !text.contains("no answer within")),
        "{reply}"
    );
}
