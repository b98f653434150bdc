//! Finds the Debian package of a shared library, because vulnerability scanners identify libraries by package name and
//! version. Finds nothing on distributions without dpkg.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;

/// The Linux distribution that the libraries come from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Distribution {
    /// `ID` in `/etc/os-release`, like `debian`.
    pub id: String,
    /// `VERSION_ID` in `/etc/os-release`, like `12`.
    pub version: String,
}

/// An installed package.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Package {
    /// Name of the binary package, like `libc6`.
    pub name: String,
    /// May differ from the version of the source package.
    pub version: String,
    /// Package URL with name, version, source package and distribution.
    pub url: String,
}

impl Distribution {
    /// The distribution of this machine.
    pub fn here() -> Option<Distribution> {
        Distribution::parse(&std::fs::read_to_string("/etc/os-release").ok()?)
    }

    fn parse(os_release: &str) -> Option<Distribution> {
        let pairs = os_release.lines().filter_map(|line| line.split_once('='));
        let fields: BTreeMap<&str, &str> = pairs.map(|(key, value)| (key, value.trim_matches('"'))).collect();
        let field = |key| fields.get(key).map(|value| (*value).to_owned());
        Some(Distribution { id: field("ID")?, version: field("VERSION_ID")? })
    }

    /// The package that a file belongs to.
    pub fn package_of(&self, file: &Path) -> Option<Package> {
        let owner = names_of(file).iter().find_map(|name| query(&["--search", name.to_str()?]))?;
        let (owner, _) = owner.lines().next()?.split_once(": ")?;
        let format = "--showformat=${Package} ${Version} ${Architecture} ${source:Package} ${source:Version}";
        self.package(&query(&["--show", format, owner])?)
    }

    /// Parses name, version and architecture of a package, followed by name and version of its source package.
    fn package(&self, line: &str) -> Option<Package> {
        let mut words = line.split_whitespace();
        let [name, version, architecture, source, source_version] = std::array::from_fn(|_| words.next());
        let name = name?;
        let version = version?;
        let upstream = match source_version? {
            same if same == version => source?.to_owned(),
            other => format!("{}@{other}", source?),
        };
        let url = format!(
            "pkg:deb/{}/{}@{}?arch={}&distro={}-{}&upstream={}",
            self.id,
            encoded(name),
            encoded(version),
            architecture?,
            self.id,
            self.version,
            encoded(&upstream)
        );
        Some(Package { name: name.to_owned(), version: version.to_owned(), url })
    }
}

/// The paths under which a package may list a file. `/lib` and similar directories are now links into `/usr`, and
/// packages use either path.
fn names_of(file: &Path) -> [PathBuf; 3] {
    let inside = Path::new("/usr");
    let outside = Path::new("/");
    let without = |prefix: &Path| file.strip_prefix(prefix).unwrap_or(file).to_owned();
    [file.to_owned(), inside.join(without(outside)), outside.join(without(inside))]
}

fn query(arguments: &[&str]) -> Option<String> {
    let output = Command::new("dpkg-query").args(arguments).env("LC_ALL", "C").output().ok()?;
    output.status.success().then(|| String::from_utf8_lossy(&output.stdout).into_owned())
}

/// Percent-encodes text for a package URL.
fn encoded(text: &str) -> String {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "-._~:".contains(c);
    text.chars().map(|c| if is_plain(c) { c.to_string() } else { format!("%{:02X}", u32::from(c)) }).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_package_is_named_as_scanners_name_it() {
        let text = "PRETTY_NAME=\"Debian GNU/Linux 12 (bookworm)\"\nVERSION_ID=\"12\"\nID=debian\n";
        let debian = Distribution::parse(text).expect("a distribution");
        let package = debian.package("libstdc++6 12.2.0-14+deb12u1 amd64 gcc-12 12.2.0-14+deb12u1");
        let url =
            "pkg:deb/debian/libstdc%2B%2B6@12.2.0-14%2Bdeb12u1?arch=amd64&distro=debian-12&upstream=gcc-12";
        assert_eq!(package.expect("a package").url, url);
        let package = debian.package("x 1.2+b1 amd64 y 1.2").expect("a package");
        assert!(package.url.ends_with("&upstream=y%401.2"), "{}", package.url);
        assert_eq!(debian.package("x 1.2"), None);
    }

    #[test]
    fn a_file_is_looked_for_inside_and_outside_of_usr() {
        let [_, inside, _] = names_of(Path::new("/lib/libc.so.6"));
        assert_eq!(inside, Path::new("/usr/lib/libc.so.6"));
        let [_, _, outside] = names_of(Path::new("/usr/lib/libc.so.6"));
        assert_eq!(outside, Path::new("/lib/libc.so.6"));
    }
}
