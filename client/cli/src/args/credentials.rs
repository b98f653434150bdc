//! Arguments of the commands that make certificates and tokens.

use clap::builder::{NonEmptyStringValueParser, RangedI64ValueParser};
use clap::{Args, Subcommand};
use std::path::PathBuf;

#[derive(Debug, Subcommand)]
pub enum CertCommand {
    /// Make the CA of a cluster
    #[command(after_help = "\
Writes tls.crt, tls.key and ca.crt, and never overwrites them. Anyone who has this tls.key can do
everything in the cluster; nodes do not need it. Clients need a copy of ca.crt.

To replace a CA without a gap, make a new one with the same --cluster-id. Then take these steps,
each for all nodes and clients before the next:
  1. Add the new ca.crt to theirs, and the old ca.crt to that of the new CA.
  2. Renew their certificates with the new CA.
  3. Remove the old CA from every ca.crt.

Examples:
  dtkv cert ca ca
  dtkv cert ca new-ca --cluster-id 0a8ef4f4-5f0c-4f6e-a1ed-1c5d0b8a3c55")]
    Ca {
        /// Directory for the files
        dir: PathBuf,
        /// Id of the cluster; random if omitted. If the cluster exists, give the id that dtkv status shows
        #[arg(long, value_parser = NonEmptyStringValueParser::new(), value_name = "ID")]
        cluster_id: Option<String>,
        /// How long it is valid
        #[arg(long, default_value_t = 1825, value_parser = days(), value_name = "N")]
        days: u32,
    },
    /// Make or renew the certificate of a node
    #[command(after_help = "\
DIR is the node's tls.dir. The certificate is valid for loopback and each --host; name the host of
listen.advertised_client and every other one that clients use. Run the command again to renew it:
without --host it keeps its hosts, and the node loads it without a restart. Loopback names that
the name constraints of the CA forbid are left out.

Examples:
  dtkv cert node n1 --ca ca --id 1 --host n1.example.com --host 10.0.0.1
  dtkv cert node n1 --ca ca --id 1 --days 30")]
    Node {
        #[command(flatten)]
        leaf: Leaf,
        /// The node's node.id
        #[arg(long, value_parser = clap::value_parser!(u64).range(1..), value_name = "N")]
        id: u64,
        /// DNS name or IP address by which clients reach the node; can be repeated
        #[arg(long = "host", value_delimiter = ',', value_name = "HOST")]
        hosts: Vec<String>,
    },
    /// Make or renew the certificate of a person or service
    #[command(after_help = "\
Prints the identity, for `who` in the rules of the access file. Use DIR with --credentials. Run the
command again to renew the certificate.

Examples:
  dtkv cert client ci --ca ca --name ci")]
    Client {
        #[command(flatten)]
        leaf: Leaf,
        /// Name of the holder: lowercase letters, digits, hyphens and dots
        #[arg(long)]
        name: String,
    },
    /// Make or renew the certificate of the administrator, who may do everything
    #[command(after_help = "\
It needs no rule, so it also works when the rules lock everybody out. Use DIR with --credentials.
Run the command again to renew the certificate.

Examples:
  dtkv cert operator admin --ca ca --days 7")]
    Operator(Leaf),
}

/// Options of all certificates that a CA signs.
#[derive(Args, Debug)]
pub struct Leaf {
    /// Directory for tls.crt, tls.key and ca.crt
    pub dir: PathBuf,
    /// Directory with the CA's tls.crt and tls.key; its ca.crt, with all trusted CAs, is copied
    #[arg(long, value_name = "DIR")]
    pub ca: PathBuf,
    /// Id of the cluster; needed after a restore into a new cluster, and unless dtkv cert ca has made the CA
    #[arg(long, value_parser = NonEmptyStringValueParser::new(), value_name = "ID")]
    pub cluster_id: Option<String>,
    /// How long it is valid; at most as long as the CA
    #[arg(long, default_value_t = 365, value_parser = days(), value_name = "N")]
    pub days: u32,
}

#[derive(Args, Debug)]
#[command(after_help = "\
Writes DIR/token, which only you can read, and never overwrites it. Prints a line with its hash:
add it below [tokens] in the access file, and name token:NAME in rules. DIR also needs the ca.crt
of the cluster.

To replace a token without a gap:
  1. Make one with the same NAME in another directory.
  2. List both hashes in the access file: NAME = [\"sha256:OLD\", \"sha256:NEW\"].
  3. When all nodes have read that, move the new token over the old one.
  4. When no node's audit log has shown the old fingerprint for 15 minutes, remove the old hash.
     A fingerprint is the first 16 digits of the hash; dtkv whoami shows it too.

Examples:
  dtkv token shop shop-credentials --ca ca
  dtkv token shop next -o json")]
pub struct TokenArgs {
    /// Name of the holder: lowercase letters, digits, hyphens and dots
    pub name: String,
    /// Directory for the token
    pub dir: PathBuf,
    /// Also copy ca.crt from this directory
    #[arg(long, value_name = "DIR")]
    pub ca: Option<PathBuf>,
}

fn days() -> RangedI64ValueParser<u32> {
    clap::value_parser!(u32).range(1..=36_500)
}
