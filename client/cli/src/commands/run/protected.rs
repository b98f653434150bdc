//! A denylist of variables that decide which code a program runs, or where it sends its secrets. The right to write a
//! key must not become the right to run code on every machine that reads it.

/// The names, grouped by subject. A final `*` matches any suffix.
const PROTECTED: [&str; 11] = [
    // The loader and the C library.
    "PATH LD_* DYLD_* GLIBC_* MALLOC_* GCONV_PATH LOCPATH NLSPATH TZDIR HOSTALIASES LOCALDOMAIN RES_OPTIONS",
    // Places from which programs load their settings.
    "HOME XDG_* TMPDIR TERMINFO* KUBECONFIG KRB5_CONFIG AWS_CONFIG_FILE",
    "SHELL ENV BASH* SHELLOPTS IFS CDPATH FPATH GLOBIGNORE PROMPT_COMMAND PS0 PS1 PS2 PS4 ZDOTDIR",
    // Helpers that programs start.
    "EDITOR VISUAL PAGER MANPAGER BROWSER LESSOPEN LESSCLOSE SSH_ASKPASS SUDO_ASKPASS",
    "GIT_SSH* GIT_CONFIG* GIT_EXEC_PATH GIT_ASKPASS GIT_PROXY_COMMAND GIT_EXTERNAL_DIFF GIT_EDITOR GIT_PAGER",
    "PYTHON* PERL* RUBY* GEM_* BUNDLE_GEMFILE LUA_* PHPRC PHP_INI_SCAN_DIR NODE_OPTIONS NODE_PATH NPM_CONFIG_*",
    "CLASSPATH JAVA_HOME JAVA_OPTS JAVA_TOOL_OPTIONS _JAVA_OPTIONS JDK_JAVA_OPTIONS ERL_*",
    "DOTNET_STARTUP_HOOKS DOTNET_ADDITIONAL_DEPS DOTNET_ROOT* CORECLR_* COMPLUS_*",
    // Trust and routes of connections.
    "OPENSSL_* SSL_CERT_FILE SSL_CERT_DIR SSLKEYLOGFILE CURL_CA_BUNDLE REQUESTS_CA_BUNDLE NODE_EXTRA_CA_CERTS",
    "NODE_TLS_REJECT_UNAUTHORIZED HTTP_PROXY HTTPS_PROXY ALL_PROXY NO_PROXY",
    "DTKV_*",
];

/// Whether a name is on the list. Case is ignored, because some programs ignore it.
pub fn is_protected(name: &str) -> bool {
    let name = name.to_ascii_uppercase();
    let fits =
        |pattern: &str| pattern.strip_suffix('*').map_or(name == pattern, |start| name.starts_with(start));
    PROTECTED.iter().flat_map(|line| line.split(' ')).any(fits)
}
