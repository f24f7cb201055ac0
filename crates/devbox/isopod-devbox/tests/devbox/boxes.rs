//! Adding boxes from files, catalogs and a server.

use std::io::{BufReader, Write};
use std::net::TcpListener;
use std::thread::JoinHandle;

use isopod_testkit::mock::{Request, answer_one};
use serde_json::json;

use crate::fixture::Project;

/// Returns a project with `libvirt.box`, which has a Vagrantfile, and `virtualbox.box`.
fn with_box_files() -> Project {
    let project = Project::new("Vagrant.configure('2') { |c| c.vm.box = 'me/x' }");
    project.shell(
        "mkdir parts; cd parts; qemu-img create -q -f qcow2 box.img 1M; qemu-img create -q -f vmdk disk.vmdk 1M
         echo '{\"provider\":\"libvirt\"}' >metadata.json
         echo 'Vagrant.configure(2) { |c| c.vm.hostname = \"boxed\" }' >Vagrantfile
         tar -czf ../libvirt.box box.img metadata.json Vagrantfile; tar -cf ../virtualbox.box disk.vmdk",
    );
    project
}

#[test]
fn a_catalog_gives_the_newest_matching_version_and_its_checksum_is_checked() {
    let project = with_box_files();
    let digest = project.shell("sha256sum libvirt.box | cut -c-64");
    let release = |version: &str, provider: &str, checksum: &str| {
        let url = project.path(&format!("{provider}.box"));
        json!({ "version": version, "providers": [{ "name": provider, "url": url, "checksum_type": "sha256", "checksum": checksum }] })
    };
    let versions = [
        release("1.10", "libvirt", &digest),
        release("1.9", "virtualbox", ""),
        release("2.0", "libvirt", "00"),
    ];
    project.write("catalog.json", &json!({ "name": "me/x", "versions": versions }).to_string());
    assert!(project.error(&["box", "add", "catalog.json"]).contains("checksum"));
    project.ok(&["box", "add", "catalog.json", "--box-version", "~> 1.0"]);
    project.ok(&["box", "add", "catalog.json", "--box-version", "1.9"]);
    assert_eq!(project.ok(&["box", "list"]), "me/x (qemu, 1.9)\nme/x (qemu, 1.10)");
    assert!(project.ok(&["config"]).contains("\"boxed\""));
    project.ok(&["box", "remove", "me/x", "--all"]);
    assert_eq!(project.ok(&["box", "list"]), "");
}

#[test]
fn boxes_are_updated_within_the_projects_constraints_and_pruned() {
    let project = with_box_files();
    project.write(
        "Vagrantfile",
        "Vagrant.configure('2') { |c| c.vm.box = 'me/x'; c.vm.box_version = '< 2' }",
    );
    let publish = |versions: &[&str]| {
        let providers = json!([{ "name": "libvirt", "url": project.path("libvirt.box") }]);
        let versions: Vec<_> =
            versions.iter().map(|it| json!({ "version": it, "providers": providers })).collect();
        project.write("catalog.json", &json!({ "name": "me/x", "versions": versions }).to_string());
    };
    publish(&["1.9"]);
    project.ok(&["box", "add", "catalog.json"]);
    assert!(project.ok(&["box", "outdated"]).contains("me/x (1.9) is up to date"));
    publish(&["1.9", "1.10", "2.0"]);
    assert!(project.ok(&["box", "outdated"]).contains("outdated: 1.10 exists"));
    assert!(project.ok(&["box", "outdated", "--global"]).contains("outdated: 2.0 exists"));
    project.ok(&["box", "update"]);
    project.ok(&["box", "prune", "--dry-run"]);
    assert_eq!(project.ok(&["box", "list"]), "me/x (qemu, 1.9)\nme/x (qemu, 1.10)");
    project.ok(&["box", "update", "--box", "me/x"]);
    project.ok(&["box", "prune"]);
    assert_eq!(project.ok(&["box", "list"]), "me/x (qemu, 2.0)");

    project.shell("echo 2 >$VAGRANT_HOME/isopod/format");
    assert!(project.error(&["box", "list"]).contains("newer isopod"));
}

#[test]
fn a_box_that_vagrant_has_downloaded_is_taken_over() {
    let project = with_box_files();
    project.shell(&format!(
        "kept=$VAGRANT_HOME/boxes/me-VAGRANTSLASH-x
         for place in 1.2/libvirt 1.10/{own}/qemu 2.0/s390x/libvirt 3.0/{own}/hyperv; do
             mkdir -p $kept/$place; cp parts/* $kept/$place
         done
         mkdir -p $kept/1.1/virtualbox; cp parts/disk.vmdk $kept/1.1/virtualbox
         echo '{{\"provider\":\"virtualbox\"}}' >$kept/1.1/virtualbox/metadata.json",
        own = isopod_vm::Architecture::HOST.oci_name()
    ));
    let listing = "find $VAGRANT_HOME/boxes -type f | sort | xargs cksum";
    let before = project.shell(listing);

    // The server knows neither of the addresses that it is asked for.
    for constraints in ["", "< 1.10", "1.1"] {
        let (server, _) = serve(vec![Vec::new(); 2]);
        project.shell(&format!(
            "VAGRANT_SERVER_URL=http://{server} $ISOPOD devbox box add me/x --box-version '{constraints}'"
        ));
    }
    assert_eq!(
        project.ok(&["box", "list"]),
        "me/x (qemu, 1.1)\nme/x (qemu, 1.2)\nme/x (qemu, 1.10)"
    );
    assert_eq!(project.shell(listing), before);

    project.ok(&["box", "add", "other", "parts"]);
    assert!(project.error(&["box", "add", "other", "."]).contains("holds metadata.json"));
    assert!(
        project.error(&["box", "add", "-a", "s390x", "y", "parts"]).contains("cannot run here")
    );
}

#[test]
fn an_image_with_a_backing_file_is_refused() {
    let project = with_box_files();
    project.shell("qemu-img create -q -f qcow2 -F qcow2 -b $PWD/parts/box.img box.img; tar -cf bad.box box.img");
    assert!(project.error(&["box", "add", "bad", "bad.box"]).contains("refers to another file"));
}

#[test]
fn an_interrupted_download_is_resumed() {
    let project = with_box_files();
    let bytes = std::fs::read(project.path("virtualbox.box")).unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}/x.box", listener.local_addr().unwrap());
    let server = std::thread::spawn(move || {
        [("200 OK", 0..1000), ("206 Partial Content", 1000..bytes.len())].map(|(status, range)| {
            let mut stream = listener.accept().unwrap().0;
            let request = Request::read(BufReader::new(&stream)).unwrap();
            write!(
                stream,
                "HTTP/1.1 {status}\r\ncontent-length: {}\r\n\r\n",
                bytes.len() - range.start
            )
            .unwrap();
            stream.write_all(&bytes[range]).unwrap();
            request.header("range") == "bytes=1000-"
        })
    });
    assert!(project.error(&["box", "add", "x", &url]).contains("resume"));
    project.ok(&["box", "add", "x", &url]);
    assert_eq!(server.join().unwrap(), [false, true]);
}

#[test]
fn boxes_are_read_in_each_archive_format() {
    let project = with_box_files();
    let archives = ["tar -cJf ../x.box", "tar -cjf ../x.box", "python3 -m zipfile -c ../x.box"];
    for archive in archives {
        project.shell(&format!(
            "cd parts; rm -f ../x.box; {archive} box.img metadata.json Vagrantfile"
        ));
        project.ok(&["box", "add", "--force", "me/x", "x.box"]);
        assert!(project.ok(&["config"]).contains("\"boxed\""), "{archive}");
    }

    project.shell("cd parts; echo '{\"disks\": [{\"path\": \"../../x\"}]}' >metadata.json; tar -cf ../x.box metadata.json");
    assert!(project.error(&["box", "add", "y", "x.box"]).contains("lacks its disk ../../x"));
}

/// Answers one request with each body, and returns the requests' heads. No body means 404.
fn serve(bodies: Vec<Vec<u8>>) -> (String, JoinHandle<Vec<String>>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let answer = move |body: Vec<u8>| {
        let mut head = String::new();
        let answered = answer_one(listener.accept().unwrap().0, |request| {
            head = request.head.concat();
            (if body.is_empty() { 404 } else { 200 }, body)
        });
        answered.map(|()| head).unwrap()
    };
    (address, std::thread::spawn(move || bodies.into_iter().map(answer).collect()))
}

#[test]
fn the_token_goes_only_to_the_catalogs_server_and_no_login_is_printed() {
    let project = with_box_files();
    let bytes = std::fs::read(project.path("libvirt.box")).unwrap();
    let (storage, downloads) = serve(vec![bytes.clone(), bytes]);
    let providers = json!([{ "name": "libvirt", "url": format!("http://{storage}/x.box") }]);
    let catalog =
        json!({ "name": "me/x", "versions": [{ "version": "1", "providers": providers }] });
    let (server, lookups) = serve(vec![Vec::new(), catalog.to_string().into()]);

    let output = project.shell(&format!(
        "VAGRANT_SERVER_URL=http://{server} VAGRANT_CLOUD_TOKEN=letmein $ISOPOD devbox box add me/x 2>&1
         url=http://me:letmein@{storage}/x.box; $ISOPOD devbox box add $url $url 2>&1"
    ));
    assert!(!output.contains("letmein"), "{output}");

    let lookups = lookups.join().unwrap();
    assert!(
        lookups[0].starts_with("GET /api/v2/vagrant/me/x ") && lookups[1].starts_with("GET /me/x ")
    );
    assert!(lookups.iter().all(|head| head.contains("Bearer letmein")));
    let downloads = downloads.join().unwrap();
    assert!(!downloads[0].contains("letmein") && downloads[1].contains("Basic bWU6bGV0bWVpbg=="));
}
