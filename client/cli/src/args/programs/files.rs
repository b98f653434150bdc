//! The options of `dtkv render` that concern its files.

use super::RenderArgs;
use std::path::{Path, PathBuf};

/// The value of an option for one file, or the default for all other files.
#[derive(Clone, Debug)]
pub struct PerFile<T> {
    file: Option<PathBuf>,
    value: T,
}

/// A user and a group, each by name or number.
#[derive(Clone, Debug)]
pub struct FileOwner {
    pub user: Option<String>,
    pub group: Option<String>,
}

impl<T> PerFile<T> {
    pub fn find<'a>(all: &'a [PerFile<T>], file: &Path) -> Option<&'a T> {
        let of = |file: Option<&Path>| all.iter().find(|it| it.file.as_deref() == file);
        of(Some(file)).or(of(None)).map(|it| &it.value)
    }

    fn parse(text: &str, parse: fn(&str) -> Option<T>) -> Option<PerFile<T>> {
        let (file, value) = text.rsplit_once('=').map_or((None, text), |(file, value)| (Some(file), value));
        Some(PerFile { file: file.map(PathBuf::from), value: parse(value)? })
    }

    fn check(all: &[PerFile<T>], option: &str, files: &[&Path]) -> Result<(), String> {
        for (at, PerFile { file, .. }) in all.iter().enumerate() {
            if let Some(file) = file.as_deref().filter(|file| !files.contains(file)) {
                let file = file.display();
                return Err(format!(
                    "{option} names {file}, which is not written; spell it as among the files"
                ));
            }
            if all[..at].iter().any(|earlier| earlier.file == *file) {
                return Err(format!(
                    "{option} is given twice for a file; name each, as in {option} FILE=..."
                ));
            }
        }
        Ok(())
    }
}

pub fn parse_mode(text: &str) -> Result<PerFile<u32>, String> {
    let mode = |text: &str| u32::from_str_radix(text, 8).ok().filter(|mode| *mode <= 0o777);
    PerFile::parse(text, mode).ok_or_else(|| "use three octal digits, like 640 or tls.key=600".into())
}

pub fn parse_owner(text: &str) -> Result<PerFile<FileOwner>, String> {
    let owner = |text: &str| {
        let (user, group) = text.split_once(':').unwrap_or((text, ""));
        let [user, group] = [user, group].map(|name| (!name.is_empty()).then(|| name.to_owned()));
        (!text.is_empty() && !text.ends_with(':')).then_some(FileOwner { user, group })
    };
    PerFile::parse(text, owner).ok_or_else(|| "use USER, USER:GROUP or :GROUP, by name or number".into())
}

pub fn check(args: &RenderArgs) -> Result<(), String> {
    let files = args.files();
    PerFile::check(&args.mode, "--mode", &files)?;
    PerFile::check(&args.file_owner, "--file-owner", &files)?;
    let has_number =
        |line: &str| files.len() > 1 && (1..=files.len()).any(|n| line.contains(&format!("{{{n}}}")));
    if args.check.as_ref().is_some_and(|line| !line.contains("{}") && !has_number(line)) {
        return Err(
            "--check: without {} it would check the old file; put {} where the path of the new one belongs"
                .into(),
        );
    }
    Ok(())
}
