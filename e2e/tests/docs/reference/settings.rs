//! The settings of nodes.

use anyhow::Result;
use dtkv_e2e::checker::reference::{check, code, prose, table};
use dtkv_e2e::released::{Section, Setting, sections};

fn row(setting: &Setting) -> [String; 3] {
    let variable = format!("DTKV_{}", setting.name.replace('.', "_").to_uppercase());
    [format!("`{}`<br>`{variable}`", setting.name), code(&setting.default), prose(&setting.meaning)]
}

fn section(section: &Section) -> String {
    let settings = table(["setting and variable", "default", "meaning"], section.settings.iter().map(row));
    format!("## {}\n\n{}\n\n{settings}", section.name, prose(&section.meaning))
}

#[test]
fn the_page_is_up_to_date() -> Result<()> {
    let all = sections()?;
    let links: Vec<String> = all.iter().map(|section| format!("[{0}](#{0})", section.name)).collect();
    let page = format!("{}\n\n{}", links.join(" · "), all.iter().map(section).collect::<String>());
    check("node/docs/reference/settings.md", &page)
}
