//! The decision to format, on image files.

use std::fs;

use tempfile::NamedTempFile;

use super::*;

const UUID: &str = "0a1b2c3d-0000-4000-8000-00000000000f";

/// Returns an image with an ext4 file system, and the request that has made it.
fn formatted() -> (NamedTempFile, Filesystem) {
    let image = NamedTempFile::new().expect("a file");
    image.as_file().set_len(2 << 20).expect("its size");
    let request = Filesystem {
        device: image.path().display().to_string(),
        format: "ext4".into(),
        label: Some("data".into()),
        uuid: Some(UUID.into()),
        ..Filesystem::default()
    };
    create(&request).expect("an empty device is formatted");
    (image, request)
}

fn create(request: &Filesystem) -> Result<()> {
    create_filesystems(std::slice::from_ref(request))
}

fn signature(image: &NamedTempFile) -> Option<String> {
    let found = probe::file(image.path().as_os_str())?;
    Some(format!("{} {} {}", found.kind, found.label, found.uuid))
}

#[test]
fn a_file_system_is_reused_or_refused_but_never_erased_unasked() {
    type Change = fn(&mut Filesystem);
    let (image, original) = formatted();
    assert_eq!(signature(&image), Some(format!("ext4 data {UUID}")));
    let before = fs::read(&image).expect("the image");

    let cases: [(Change, Option<&str>); 9] = [
        (|_| {}, None),
        (|request| request.format.clear(), None),
        (|request| (request.label, request.uuid) = (None, None), None),
        (|request| request.uuid = Some(UUID.to_uppercase().replace('-', "")), None),
        (|request| request.label = Some("other".into()), Some("set wipeFilesystem")),
        (|request| request.uuid = Some(UUID.replace('f', "e")), Some("set wipeFilesystem")),
        (|request| request.format = "swap".into(), Some("set wipeFilesystem")),
        (|request| request.format = "none".into(), Some("set wipeFilesystem")),
        (
            |request| (request.format, request.wipe_filesystem) = ("absent".into(), true),
            Some("this system has no mkfs.absent"),
        ),
    ];
    for (change, refusal) in cases {
        let mut request = original.clone();
        change(&mut request);
        match (create(&request), refusal) {
            (Ok(()), None) => {}
            (Err(error), Some(text)) if error.to_string().contains(text) => {}
            (result, _) => panic!("{request:?}: {result:?}"),
        }
        assert!(fs::read(&image).expect("the image") == before, "{request:?} changes the image");
    }
}

#[test]
fn wiping_erases_any_file_system() {
    let (image, original) = formatted();
    let wiping = |format: &str| Filesystem {
        format: format.into(),
        wipe_filesystem: true,
        ..original.clone()
    };

    create(&wiping("swap")).expect("it is formatted");
    assert_eq!(signature(&image), Some(format!("swap data {UUID}")));
    create(&wiping("none")).expect("it is wiped");
    assert_eq!(signature(&image), None);

    let options = vec!["--no-such-option".into()];
    create(&Filesystem { options, ..wiping("ext4") }).expect_err("mkfs fails");
}

#[test]
fn the_format_none_leaves_unknown_data_alone() {
    let image = NamedTempFile::new().expect("a file");
    fs::write(&image, "rows").expect("its content");
    let device = image.path().display().to_string();

    create(&Filesystem { device, format: "none".into(), ..Filesystem::default() }).expect("no-op");
    assert_eq!(fs::read_to_string(&image).expect("the image"), "rows");
}

#[test]
fn only_file_systems_with_a_path_are_mounted_and_parents_come_first() {
    let all = [("xfs", "/var/lib"), ("swap", "/a"), ("none", "/b"), ("ext4", ""), ("ext4", "/var")]
        .map(|(format, path)| Filesystem {
            format: format.into(),
            path: path.into(),
            ..Filesystem::default()
        });

    let paths = Vec::from_iter(mountable(&all).into_iter().map(|filesystem| &filesystem.path));
    assert_eq!(paths, ["/var", "/var/lib"]);
}
