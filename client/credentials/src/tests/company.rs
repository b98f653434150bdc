//! CAs and certificates that DtKV has not made.

use super::openssl::{self, IS_CA, ISSUING, LEAF, ROOT, Request};
use crate::chain::{check_times, with_roots};
use crate::connect::refusal_of_caller;
use crate::inspect::Certificate;
use crate::issue::{Authority, DAY, Pair};
use crate::names::{Name, Role};
use crate::{Credentials, Files, Problem};
use rustls::pki_types::UnixTime;
use rustls::server::WebPkiClientVerifier;
use std::time::SystemTime;

const PAST: [u32; 2] = [2000, 2001];
const P521: &str = "ec -pkeyopt ec_paramgen_curve:P-521";
const SECP256K1: &str = "ec -pkeyopt ec_paramgen_curve:secp256k1";

fn chain(root: Request, issuing: Request, leaf: Request) -> Files {
    let root = root.signed_by(None);
    leaf.signed_by(Some(&issuing.signed_by(Some(&root)))).with_ca(&root.certificate)
}

fn links(pem: &str) -> Vec<Certificate> {
    Certificate::all("", pem).unwrap()
}

fn issue(ca: &Authority, host: &str) -> Result<Pair, Problem> {
    ca.issue(&Name::new(Role::Node(1), "c"), &[host.to_owned()], SystemTime::now(), DAY * 99_999)
}

fn verify_with_openssl(pair: &Pair, trusted: &str) {
    let files = [("ca", trusted), ("chain", &pair.certificate)];
    openssl::run("verify -purpose sslserver -CAfile ca -untrusted chain chain", &files);
}

#[track_caller]
fn refused<T>(result: Result<T, Problem>, expected: &str) {
    let problem = result.err().expect(expected);
    assert!(problem.0.contains(expected), "{expected}: {problem}");
}

#[test]
fn the_issuer_is_the_subject_of_the_ca_byte_for_byte() {
    for request in [
        Request { subject: "/DC=com/DC=example/CN=example-CA", key: "rsa:2048", strings: "default", ..ROOT },
        Request { subject: "/OU=a/O=b/OU=c/CN=d", key: "ec -pkeyopt ec_paramgen_curve:P-384", ..ROOT },
        Request { subject: "/O=a/OU=b+CN=c", key: "ed25519", ..ROOT },
        Request { key: P521, ..ROOT },
        Request { subject: "/O=Müller/CN=张三", strings: "default", ..ROOT },
        Request { extensions: &format!("{IS_CA}\nsubjectKeyIdentifier=none"), hash: "sha512", ..ROOT },
    ] {
        let ca = Authority::load(request.signed_by(None)).unwrap();
        let pair = issue(&ca, "localhost").unwrap();
        let [leaf] = &links(&pair.certificate)[..] else { panic!("a root is not sent") };
        assert_eq!(leaf.parsed().issuer().as_raw(), ca.certificate().parsed().subject().as_raw());
        verify_with_openssl(&pair, &ca.pair().certificate);
    }
}

#[test]
fn a_ca_signs_exactly_the_names_that_its_chain_permits() {
    let above = format!("{IS_CA}\nnameConstraints=excluded;DNS:bank.example.com");
    let own = format!(
        "{IS_CA}\nnameConstraints=critical,permitted;DNS:dtkv.internal,permitted;DNS:Example.com,\
         permitted;DNS:.svc,permitted;IP:10.0.0.0/255.0.0.0"
    );
    let root = Request { extensions: &above, ..ROOT }.signed_by(None);
    let ca = Authority::load(Request { extensions: &own, ..ISSUING }.signed_by(Some(&root))).unwrap();
    for host in ["example.com", "a.EXAMPLE.com", "kv.shop.svc", "10.1.2.3"] {
        assert!(ca.may_sign(host), "{host}");
        verify_with_openssl(&issue(&ca, host).unwrap(), &root.certificate);
    }
    for name in
        ["DNS:localhost", "DNS:svc", "DNS:anexample.com", "DNS:a.bank.example.com", "IP:127.0.0.1", "IP:::1"]
    {
        let host = name.split_once(':').unwrap().1;
        let expected =
            format!("CN={}\" forbid {host};", if host.contains("bank") { "root" } else { "issuing" });
        assert!(!ca.may_sign(host), "{host}");
        refused(issue(&ca, host), &expected);
        let leaf =
            Request { extensions: &format!("subjectAltName={name}"), ..LEAF }.signed_by(Some(ca.pair()));
        refused(Credentials::new(leaf.with_ca(&root.certificate)), &expected);
    }
    for (permitted, expected) in [("DNS:a", "forbid n1.c.dtkv.internal"), ("dirName:any", "for dirName")] {
        let extensions = &format!("{IS_CA}\nnameConstraints=permitted;{permitted}");
        refused(
            issue(&Authority::load(Request { extensions, ..ROOT }.signed_by(None)).unwrap(), "a"),
            expected,
        );
    }
}

#[test]
fn an_intermediate_ca_finds_its_root_and_ends_with_it() {
    let root = Request { years: [2000, 2100], ..ROOT }.signed_by(None);
    let namesake = ROOT.signed_by(None);
    let whole = ISSUING.signed_by(Some(&Request { subject: "/CN=policy", ..ROOT }.signed_by(Some(&root))));
    let [own, _, top] = &links(&whole.certificate)[..] else { panic!() };
    let ca = Authority::load(Pair { certificate: own.pem(), key: whole.key }).unwrap();
    assert_eq!(ca.root(), None);
    let ca = ca.with_parents(&(namesake.certificate + &whole.certificate)).unwrap();
    let pair = issue(&ca, "a").unwrap();
    assert_eq!((ca.root(), links(&pair.certificate)[0].not_after), (Some(top), top.not_after));
    let bundle = with_roots(&own.pem(), Some(&whole.certificate)).unwrap();
    assert_eq!(bundle, whole.certificate);
    verify_with_openssl(&pair, &top.pem());
    verify_with_openssl(&pair, &bundle);
}

#[test]
fn an_expired_root_is_named_unless_it_was_renewed() {
    let root = Request { years: PAST, ..ROOT }.signed_by(None);
    let issuing = ISSUING.signed_by(Some(&root));
    let leaf = LEAF.signed_by(Some(&issuing));
    let check =
        |ca: &str| check_times(&Credentials::new(leaf.clone().with_ca(ca))?.path()?, SystemTime::now());
    let expected = "the CA \"CN=root\" has expired (on Jan  1 00:00:00 2001";
    refused(check(&root.certificate), expected);
    refused(check(&issuing.certificate), expected);
    refused(issue(&Authority::load(issuing).unwrap(), "a"), expected);
    let renewed =
        openssl::run("x509 -in old -signkey key", &[("old", &root.certificate), ("key", &root.key)]);
    check(&(root.certificate + &renewed)).unwrap();
}

#[test]
fn nodes_and_clients_name_the_flaw_of_their_own_files() {
    let good = chain(ROOT, ISSUING, LEAF);
    let with = |certificate: String| Files { certificate: Some(certificate), ..good.clone() };
    let leaf = |leaf| chain(ROOT, ISSUING, leaf);
    let issuing = |issuing| chain(ROOT, issuing, LEAF);
    let all = links(good.certificate.as_ref().unwrap());
    let ed448 = openssl::run("genpkey -algorithm ed448", &[]);
    let short = Request { extensions: "basicConstraints=CA:TRUE,pathlen:0", subject: "/CN=policy", ..ROOT };
    let root = ROOT.signed_by(None);
    let long = [short, ISSUING, LEAF].iter().fold(root.clone(), |ca, next| next.signed_by(Some(&ca)));
    for (files, expected) in [
        (with(all.iter().rev().map(Certificate::pem).collect()), "order: tls.key belongs to certificate 3"),
        (with(include_str!("version-1.crt").to_owned()), "is X.509 version 1"),
        (Files { key: Some(ed448), ..good.clone() }, "tls.key is damaged, or of an unsupported kind"),
        (leaf(Request { key: "rsa:1024", ..LEAF }), "tls.crt has an unsupported key (RSA with 1024 bits)"),
        (leaf(Request { key: SECP256K1, ..LEAF }), "tls.crt has an unsupported key (ECDSA with the curve"),
        (leaf(Request { hash: "sha224", ..LEAF }), "tls.crt is signed with SHA-224"),
        (leaf(Request { extensions: IS_CA, ..LEAF }), "tls.crt is a CA (CA:TRUE)"),
        (leaf(Request { extensions: "1.2.3=critical,DER:0500", ..LEAF }), "critical extension"),
        (leaf(Request { years: PAST, ..LEAF }), "tls.crt has expired"),
        (issuing(Request { years: PAST, ..ISSUING }), "the CA \"CN=issuing\" has expired"),
        (issuing(Request { years: [2199, 2200], ..ISSUING }), "\"CN=issuing\" is not valid yet"),
        (issuing(Request { hash: "sha1", ..ISSUING }), "\"CN=issuing\" is signed with SHA-1"),
        (issuing(Request { extensions: "basicConstraints=CA:FALSE", ..ISSUING }), "that is not a CA"),
        (
            chain(Request { key: SECP256K1, ..ROOT }, ISSUING, LEAF),
            "\"CN=root\" has an unsupported key (ECDSA with the curve",
        ),
        (long.with_ca(&root.certificate), "pathlen"),
    ] {
        refused(Credentials::new(files.clone()), expected);
        refused(Credentials::for_client(files), expected);
    }
    refused(
        Credentials::new(issuing(Request { key: "rsa:1024", ..ISSUING })),
        "issuing\" has an unsupported key",
    );
    refused(Credentials::new(with(all[0].pem())), "it needs the CA \"CN=issuing\"");
    Credentials::for_client(with(all[0].pem())).expect("the node may trust that CA");
    let joined = with(all.iter().map(|link| link.pem().trim().to_owned()).collect());
    assert_eq!(Credentials::new(joined).unwrap().path().unwrap(), all);
}

#[test]
fn ecdsa_works_with_p521_with_sha512_and_with_a_key_that_lacks_its_public_part() {
    for (key, hash) in [(P521, "sha256"), (P521, "sha512"), (ROOT.key, "sha512")] {
        let [root, namesake] = [(); 2].map(|()| Request { key, hash, ..ROOT }.signed_by(None));
        let leaf = Request { key, hash, ..LEAF }.signed_by(Some(&root));
        let bare = openssl::run("ec -in key -no_public", &[("key", &leaf.key)]);
        let credentials = Credentials::new(Pair { key: bare, ..leaf }.with_ca(&root.certificate)).unwrap();
        let [own, ca] = &credentials.path().unwrap()[..] else { panic!("{key}, {hash}") };
        assert!(own.is_signed_by(ca), "{key}, {hash}");
        assert!(!own.descends_from(&links(&namesake.certificate)[0]), "{key}, {hash}");
        assert_eq!(super::valid_twins(&credentials).len(), 1, "{key}, {hash}");
    }
}

#[test]
fn a_node_names_the_flaw_of_a_caller() {
    let read = |pem: Option<String>| crate::credentials::certificates("", &pem.unwrap()).unwrap();
    for (leaf, expected) in [
        (Request { hash: "sha1", ..LEAF }, "unsupported signature; sign with SHA-256"),
        (Request { extensions: IS_CA, ..LEAF }, "is a CA (CA:TRUE)"),
        (Request { extensions: "extendedKeyUsage=serverAuth", ..LEAF }, "clients need `client auth`"),
        (Request { years: PAST, ..LEAF }, "has expired"),
    ] {
        let files = chain(ROOT, ISSUING, leaf);
        let mut roots = rustls::RootCertStore::empty();
        roots.add_parsable_certificates(read(files.ca));
        let provider = rustls::crypto::aws_lc_rs::default_provider();
        let shown = read(files.certificate);
        let verifier =
            WebPkiClientVerifier::builder_with_provider(roots.into(), provider.into()).build().unwrap();
        let verified = verifier.verify_client_cert(&shown[0], &shown[1..], UnixTime::now());
        refused(verified.map_err(|error| Problem(refusal_of_caller(&error).unwrap())), expected);
    }
}
