//! The `compose` commands that messages advise. Their flags differ by position, as Docker's do.

use super::super::documentation::{files, repository};
use super::{help, source};

#[test]
fn an_advised_compose_command_has_its_flags() {
    let mut checked = 0;
    for path in files(&repository().join("crates"), "rs") {
        if !path.components().any(|part| part.as_os_str() == "src") {
            continue;
        }
        for rest in source(&path).split("`isopod compose ").skip(1) {
            let advice = rest.split(['`', '\n']).next().unwrap_or_default();
            let mut words = advice.split(' ').peekable();
            while words.next_if(|word| ["-p", "-f"].contains(word)).is_some() {
                words.next();
            }
            let Some(command) = words.next().filter(|word| !word.starts_with('{')) else {
                continue;
            };

            let help = help(&format!("compose {command}"));
            for flag in words.filter(|word| word.starts_with('-')) {
                let name = flag.split('=').next().unwrap_or_default();
                let is_listed = help.split([' ', ',']).any(|word| word == name);
                assert!(is_listed, "{}: `{advice}` has an unknown flag", path.display());
                checked += 1;
            }
        }
    }
    assert!(checked > 0, "no advice was found");
}
