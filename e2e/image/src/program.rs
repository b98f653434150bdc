//! Adds a program to an image: without debugging information, with its shared libraries.

use super::layer::{Entry, Layer};
use anyhow::{Context, Result, bail, ensure};
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

/// Adds a program at `destination`, and its shared libraries at the same paths as on this machine. Returns the
/// libraries.
///
/// # Errors
/// When the program, `strip`, `ldd` or a library is missing, or the program can have planted mistakes.
pub fn add_program(layer: &mut Layer, program: &Path, destination: &str) -> Result<Vec<PathBuf>> {
    let content = without_debug(program)?;
    ensure!(
        !has_planted_mistakes(&content),
        "{} was built with debug assertions, so it contains the mistakes that tests plant: build it with --release",
        program.display()
    );
    layer.add(destination, Entry::File { mode: 0o755, content })?;
    let libraries = libraries(program)?;
    add_libraries(layer, &libraries)?;
    Ok(libraries)
}

/// Whether a program has the text with which `node/base/src/planted.rs` marks its hooks.
pub fn has_planted_mistakes(program: &[u8]) -> bool {
    // The text is split, so that this program does not contain it too.
    memchr::memmem::find(program, ["this program can have", "planted mistakes"].join(" ").as_bytes())
        .is_some()
}

/// Adds shared libraries at the same paths as on this machine.
pub(super) fn add_libraries(layer: &mut Layer, libraries: &[PathBuf]) -> Result<()> {
    for library in libraries {
        // The path may be a link to a file with a version in its name. The loader needs the name of the link.
        let content = std::fs::read(library).with_context(|| format!("read {}", library.display()))?;
        let path = library.to_str().context("the path of a library is not UTF-8")?;
        layer.add(path, Entry::File { mode: 0o755, content })?;
    }
    Ok(())
}

/// Removes debugging sections, but keeps function names for backtraces.
fn without_debug(program: &Path) -> Result<Vec<u8>> {
    ensure!(program.is_file(), "{} is missing: build it first", program.display());
    let directory = tempfile::tempdir()?;
    let stripped = directory.path().join("program");
    let mut command = Command::new("strip");
    run(command.arg("--strip-debug").arg("-o").arg(&stripped).arg(program), "binutils")?;
    std::fs::read(stripped).context("read the output of strip")
}

fn run(command: &mut Command, package: &str) -> Result<Output> {
    let name = command.get_program().to_string_lossy().into_owned();
    let output = command.env("LC_ALL", "C").output();
    let output = output.with_context(|| format!("could not start {name}: install the package {package}"))?;
    if !output.status.success() {
        bail!(
            "{command:?}: {}{}",
            String::from_utf8_lossy(&output.stdout),
            String::from_utf8_lossy(&output.stderr)
        );
    }
    Ok(output)
}

/// The libraries that the loader finds without `/etc/ld.so.cache`, because an image has none. With that cache, a library
/// may come from a directory that the loader in the image does not search.
pub(super) fn libraries(program: &Path) -> Result<Vec<PathBuf>> {
    let with_cache = ldd(program)?;
    let Some(loader) = with_cache.iter().find(|path| is_loader(path)) else { return Ok(with_cache) };
    let mut command = Command::new(loader);
    command.env("LD_TRACE_LOADED_OBJECTS", "1").arg("--inhibit-cache").arg(std::path::absolute(program)?);
    let output = run(&mut command, "libc6")?;
    let context =
        || format!("{} needs a library outside the system's default directories", program.display());
    let complaints = String::from_utf8_lossy(&output.stderr);
    ensure!(!complaints.contains("not found"), "{}: {complaints}", context());
    parse_ldd(&String::from_utf8_lossy(&output.stdout)).with_context(context)
}

fn is_loader(library: &Path) -> bool {
    library.file_name().is_some_and(|name| name.to_string_lossy().starts_with("ld-linux"))
}

fn ldd(program: &Path) -> Result<Vec<PathBuf>> {
    let output = Command::new("ldd").arg(program).env("LC_ALL", "C").output();
    let output = output.context("could not start ldd: install the package libc-bin")?;
    let text = String::from_utf8_lossy(&output.stdout);
    if text.contains("statically linked") || String::from_utf8_lossy(&output.stderr).contains("not a dynamic")
    {
        return Ok(Vec::new());
    }
    ensure!(
        output.status.success(),
        "ldd {}: {text}{}",
        program.display(),
        String::from_utf8_lossy(&output.stderr)
    );
    parse_ldd(&text).with_context(|| format!("libraries of {}", program.display()))
}

/// Lines have the form `NAME => PATH (0x..)`, but `PATH (0x..)` for the loader and `NAME (0x..)` for the vDSO.
fn parse_ldd(text: &str) -> Result<Vec<PathBuf>> {
    let mut paths = Vec::new();
    for line in text.lines() {
        let target = line.split_once("=>").map_or(line, |(_, target)| target).trim();
        ensure!(target != "not found", "not found: {}", line.trim());
        let path = target.split(" (").next().unwrap_or(target);
        if path.starts_with('/') {
            // This drops the `.` segments that a search path may have.
            paths.push(Path::new(path).components().collect());
        }
    }
    paths.sort();
    Ok(paths)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_output_of_ldd_is_read() {
        let text = "\tlinux-vdso.so.1 (0x00007ffc)\n\tlibc.so.6 => /lib/x86_64-linux-gnu/./libc.so.6 (0x7f)\n\t/lib64/ld-linux-x86-64.so.2 (0x7f)\n";
        let expected = ["/lib/x86_64-linux-gnu/libc.so.6", "/lib64/ld-linux-x86-64.so.2"];
        let paths = parse_ldd(text).expect("read");
        assert_eq!(Vec::from_iter(paths.iter().map(|path| path.as_os_str())), expected);
        let error = parse_ldd("\tlibx.so.1 => not found\n").expect_err("a missing library");
        assert!(error.to_string().contains("libx.so.1"), "{error}");
    }

    #[test]
    fn the_libraries_are_where_the_loader_of_an_image_searches() {
        let own = std::env::current_exe().expect("this program");
        let libraries = libraries(&own).expect("libraries");
        let directory_of =
            |name: &str| libraries.iter().find(|path| path.ends_with(name)).expect(name).parent();
        assert_eq!(directory_of("libgcc_s.so.1"), directory_of("libc.so.6"));
    }

    #[test]
    fn a_program_comes_with_its_loader() {
        let own = std::env::current_exe().expect("this program");
        let mut layer = Layer::default();
        let libraries = add_program(&mut layer, &own, "/usr/bin/app").expect("added");
        assert!(libraries.iter().any(|path| path.display().to_string().contains("libc.")), "{libraries:?}");
        let size = std::fs::metadata(own).expect("metadata").len();
        assert!((layer.content_bytes() as u64) < size + (8 << 20), "debugging information is still there");
    }
}
