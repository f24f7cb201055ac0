//! `resolv.conf`, which the `network` unit and the helper of each DHCPv6 client write.

use std::fs::File;
use std::io::{self, Read};
use std::os::unix::fs::FileExt;
use std::path::Path;

use isopod_init_config::RESOLV_CONF;

/// Replaces the text with what `change` makes of it. Other writers wait meanwhile.
pub(crate) fn update(change: impl FnOnce(&str) -> io::Result<String>) -> io::Result<()> {
    update_file(Path::new(RESOLV_CONF), change)
}

fn update_file(path: &Path, change: impl FnOnce(&str) -> io::Result<String>) -> io::Result<()> {
    let mut file =
        File::options().read(true).write(true).create(true).truncate(false).open(path)?;
    file.lock()?;
    let mut current = Vec::new();
    file.read_to_end(&mut current)?;

    let text = change(&String::from_utf8_lossy(&current))?;
    // Containers bind this file, so it is rewritten in place.
    file.write_all_at(text.as_bytes(), 0)?;
    file.set_len(text.len() as u64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn concurrent_writers_lose_no_line() {
        let directory = isopod_testkit::temp_dir("resolver").unwrap();
        let path = directory.path().join("resolv.conf");
        let append = |current: &str| {
            std::thread::yield_now();
            Ok(format!("{current}line\n"))
        };
        std::thread::scope(|scope| {
            for _ in 0..4 {
                scope.spawn(|| (0..100).for_each(|_| update_file(&path, append).unwrap()));
            }
        });
        assert_eq!(std::fs::read_to_string(&path).unwrap().lines().count(), 400);
    }
}
