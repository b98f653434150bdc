//! Certificates as a company makes them, with the program `openssl`.

use crate::issue::Pair;
use std::fs;
use std::process::Command;

pub const IS_CA: &str = "basicConstraints=critical,CA:TRUE\nkeyUsage=keyCertSign";
pub const ROOT: Request = Request {
    subject: "/CN=root",
    strings: "utf8only",
    key: "ec -pkeyopt ec_paramgen_curve:P-256",
    hash: "sha256",
    years: [2000, 2200],
    extensions: IS_CA,
};
pub const ISSUING: Request = Request { subject: "/CN=issuing", ..ROOT };
pub const LEAF: Request =
    Request { subject: "/CN=n1", extensions: "subjectAltName=DNS:n1.c.dtkv.internal", ..ROOT };

#[derive(Clone, Copy)]
pub struct Request<'a> {
    pub subject: &'a str,
    /// The `string_mask`, which chooses the string types of the subject.
    pub strings: &'a str,
    pub key: &'a str,
    pub hash: &'a str,
    pub years: [u32; 2],
    pub extensions: &'a str,
}

impl Request<'_> {
    /// The certificate is followed by the whole chain of the CA. Without a CA it signs itself.
    pub fn signed_by(self, ca: Option<&Pair>) -> Pair {
        let Request { subject, strings, key, hash, years: [from, until], extensions } = self;
        let config = format!(
            "[req]\ndistinguished_name=any\nstring_mask={strings}\n[any]\ncommonName=optional\n[ca]\ndefault_ca=own\n\
             [own]\ndatabase=index\nnew_certs_dir=.\nrand_serial=yes\npolicy=any\nx509_extensions=added\n\
             [added]\n{extensions}\n"
        );
        let request = format!("req -config config -new -utf8 -subj {subject} -newkey {key} -nodes -keyout -");
        let key = run(&request, &[("config", &config)]);
        let (chain, ca_key) = ca.map_or(("", &key), |ca| (&ca.certificate, &ca.key));
        let sign = format!(
            "ca -config config -batch -notext -preserveDN -in request -keyfile key -md {hash} \
             -startdate {from}0101000000Z -enddate {until}0101000000Z {}",
            if ca.is_some() { "-cert chain" } else { "-selfsign" }
        );
        let files =
            [("config", &*config), ("index", ""), ("request", &key), ("chain", chain), ("key", ca_key)];
        Pair { certificate: run(&sign, &files) + chain, key }
    }
}

/// Runs `openssl` in a directory with these files, and returns its output.
pub fn run(arguments: &str, files: &[(&str, &str)]) -> String {
    let directory = tempfile::tempdir().unwrap();
    files.iter().for_each(|(name, text)| fs::write(directory.path().join(name), text).unwrap());
    let output = Command::new("openssl").args(arguments.split(' ')).current_dir(&directory).output();
    let output = output.expect("these tests need the program openssl");
    assert!(output.status.success(), "{arguments}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}
