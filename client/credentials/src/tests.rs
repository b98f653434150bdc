mod company;
mod key_exchange;
mod openssl;

use crate::inspect::Certificate;
use crate::issue::{Authority, DAY};
use crate::names::{Name, Role};
use crate::{ClientCertificate, Credentials, Files, fingerprint, token, twins};
use rustls::pki_types::CertificateDer;
use std::time::SystemTime;

fn authority() -> Authority {
    Authority::create("c", SystemTime::now() - DAY * 10, DAY * 20).unwrap()
}

fn files(authority: &Authority, role: Role, made: SystemTime) -> Files {
    let pair = authority.issue(&Name::new(role, "c"), &["::1".to_owned()], made, DAY).unwrap();
    pair.with_ca(&authority.pair().certificate)
}

fn valid_twins(credentials: &Credentials) -> Vec<Vec<u8>> {
    let mut twins = twins::candidates(&credentials.chain()[0]);
    twins.retain(|twin| credentials.issuer_of(&[CertificateDer::from(twin.as_slice())]).is_ok());
    twins
}

#[test]
fn new_keys_are_on_the_curve_p256() {
    let ca = authority();
    let issued = files(&ca, Role::Operator, SystemTime::now());
    for key in [&ca.pair().key, issued.key.as_ref().unwrap()] {
        let text = openssl::run("pkey -in key -text_pub -noout", &[("key", key)]);
        assert!(text.contains("NIST CURVE: P-256"), "{text}");
    }
}

#[test]
fn an_issued_certificate_has_its_names_and_ends_with_its_ca() {
    let ca = authority();
    let other = authority();
    let hosts = ["a.example".to_owned(), "10.0.0.1".to_owned()];
    let pair = ca.issue(&Name::new(Role::Node(3), "c"), &hosts, SystemTime::now(), DAY * 99).unwrap();
    let issued = Certificate::all("", &pair.certificate).unwrap().remove(0);
    assert_eq!(issued.names, ["n3.c.dtkv.internal", "a.example", "10.0.0.1"]);
    assert_eq!(issued.not_after, ca.certificate().not_after);
    assert!(issued.is_signed_by(ca.certificate()) && !issued.is_signed_by(other.certificate()));
    assert!(Authority::load(pair.clone()).is_err_and(|problem| problem.0.contains("not a CA")));
    let both = other.certificate().pem() + &ca.certificate().pem();
    let credentials = Credentials::new(pair.with_ca(&both)).unwrap();
    assert_eq!(credentials.issuer_of(credentials.chain()).unwrap(), ca.certificate().fingerprint);
    assert_eq!(credentials.identity().unwrap(), "cert:n3.c.dtkv.internal");
}

#[test]
fn a_certificate_and_its_valid_twin_know_each_other() {
    let ca = authority();
    // Signatures are random, and so are the lengths of their encodings.
    for _ in 0..16 {
        let credentials = Credentials::new(files(&ca, Role::Operator, SystemTime::now())).unwrap();
        let own = credentials.chain()[0].to_vec();
        let valid = valid_twins(&credentials);
        assert!(valid.len() == 1 && valid[0] != own, "{own:?}");
        assert!(twins::fingerprints(&valid[0]).contains(&fingerprint(&own)), "{own:?}");
        assert!(twins::fingerprints(&own[..own.len() - 1]).is_empty());
    }
}

#[test]
fn files_that_do_not_fit_are_refused_with_the_cause() {
    let ca = authority();
    let now = SystemTime::now();
    let good = files(&ca, Role::Node(1), now);
    let foreign = files(&authority(), Role::Node(1), now);
    let half = |text: &Option<String>| text.as_ref().map(|text| text[..text.len() / 2].to_owned());
    for (files, expected) in [
        (Files { key: foreign.key, ..good.clone() }, "tls.key is not the key"),
        (Files { ca: foreign.ca, ..good.clone() }, "not signed by a CA in ca.crt"),
        (Files { certificate: half(&good.certificate), ..good.clone() }, "tls.crt is incomplete"),
        (Files { key: half(&good.key), ..good.clone() }, "no complete private key"),
        (Files { ca: Some(String::new()), ..good.clone() }, "ca.crt has no certificate"),
        (Files { ca: None, ..good.clone() }, "ca.crt is missing"),
        (Files { key: None, ..good.clone() }, "tls.key is missing"),
        (Files { token: Some("two words".into()), ..good.clone() }, "one token"),
        (files(&ca, Role::Node(1), now - DAY * 2), "has expired"),
        (files(&ca, Role::Node(1), now + DAY), "not valid yet"),
    ] {
        let problem = Credentials::new(files).unwrap_err();
        assert!(problem.0.contains(expected), "{expected}: {problem}");
    }
    let client = Credentials::new(files(&ca, Role::Client("ci".into()), now)).unwrap();
    assert!(client.server_config(ClientCertificate::Optional, "h2").unwrap_err().0.contains("server auth"));
}

#[test]
fn a_reader_gets_a_fitting_pair_during_renewals() {
    let ca = authority();
    let directory = tempfile::tempdir().unwrap();
    let renew = || files(&ca, Role::Node(1), SystemTime::now()).write(directory.path()).unwrap();
    renew();
    for _ in 0..20 {
        std::thread::scope(|scope| {
            let writer = scope.spawn(renew);
            while !writer.is_finished() {
                Credentials::new(Files::read(directory.path()).unwrap()).unwrap();
            }
        });
    }
    assert_eq!(std::fs::read_dir(directory.path()).unwrap().count(), 3);
}

#[test]
fn files_are_read_as_people_save_them() {
    let token = token::generate("ci").unwrap();
    let clean =
        Files { token: Some(token.clone()), ..files(&authority(), Role::Operator, SystemTime::now()) };
    let encodings: [fn(&str) -> Vec<u8>; 3] = [
        |text| text.into(),
        |text| text.encode_utf16().flat_map(u16::to_le_bytes).collect(),
        |text| text.encode_utf16().flat_map(u16::to_be_bytes).collect(),
    ];
    for encode in encodings {
        let directory = tempfile::tempdir().unwrap();
        for (name, text) in clean.present() {
            let saved = format!("\u{feff}{text}\n\n").replace('\n', "\r\n");
            std::fs::write(directory.path().join(name), encode(&saved)).unwrap();
        }
        let read = Credentials::new(Files::read(directory.path()).unwrap()).unwrap();
        assert_eq!(read.authorization().unwrap(), &format!("Bearer {token}"));
        assert_eq!((read.identity().unwrap().as_str(), read.names().len()), ("token:ci", 1));
        assert_eq!(format!("{read:?}"), r#"Credentials(["ca.crt", "tls.key", "tls.crt", "token"])"#);
    }
}
