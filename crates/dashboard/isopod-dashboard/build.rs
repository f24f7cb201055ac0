//! Embeds the page if it has been built. Cargo never runs Node.

use std::error::Error;
use std::fmt::Write;
use std::path::PathBuf;

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo::rerun-if-changed=../web/dist");
    let bundle = PathBuf::from(std::env::var("CARGO_MANIFEST_DIR")?).join("../web/dist");
    let mut table = String::from("&[\n");
    for name in ["index.html", "app.js", "app.css", "icon.svg", "licenses.txt"] {
        let path = bundle.join(name);
        if path.is_file() {
            writeln!(table, "    ({name:?}, include_bytes!({path:?})),")?;
        }
    }
    std::fs::write(PathBuf::from(std::env::var("OUT_DIR")?).join("bundle.rs"), table + "]\n")?;
    Ok(())
}
