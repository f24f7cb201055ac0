//! `volume-plugin SOCKET DIRECTORY`: a volume plugin whose volumes are directories.
//!
//! It notes each request in `DIRECTORY/.calls`, a line each: the method, the volume, who asks.
//! A volume with the option `refuse` is refused with that option's text.

use std::fs;
use std::io::{BufReader, Write};
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use isopod_testkit::mock::Request;
use serde_json::{Value, json};

/// Runs the plugin until it is ended; `args` are those behind its name.
pub(crate) fn main(args: Vec<std::ffi::OsString>) -> Result<()> {
    let [socket, directory] = <[_; 2]>::try_from(args)
        .map_err(|_| anyhow::anyhow!("usage: volume-plugin SOCKET DIRECTORY"))?
        .map(PathBuf::from);
    fs::create_dir_all(&directory)?;
    let listener = UnixListener::bind(&socket).context("cannot listen")?;
    for stream in listener.incoming() {
        // One that breaks off is its client's matter.
        let _ = serve(stream?, &directory);
    }
    Ok(())
}

fn serve(stream: UnixStream, directory: &Path) -> Result<()> {
    let mut reader = BufReader::new(stream);
    let request = Request::read(&mut reader).context("no request")?;
    let method = request.target.trim_start_matches('/').to_owned();
    let request: Value = serde_json::from_slice(&request.body).unwrap_or(Value::Null);
    let answer = match answer(&method, &request, directory) {
        Ok(answer) => answer,
        Err(error) => json!({ "Err": format!("{error:#}") }),
    }
    .to_string();
    let mut stream = reader.into_inner();
    write!(
        stream,
        "HTTP/1.1 200 OK\r\nContent-Type: application/vnd.docker.plugins.v1.1+json\r\nContent-Length: {}\r\nConnection: close\r\n\r\n{answer}",
        answer.len()
    )?;
    Ok(())
}

fn answer(method: &str, request: &Value, directory: &Path) -> Result<Value> {
    let text = |key: &str| request[key].as_str().unwrap_or_default().to_owned();
    let name = text("Name");
    let place = directory.join(&name);
    let mut calls = fs::File::options().create(true).append(true).open(directory.join(".calls"))?;
    writeln!(calls, "{method} {name} {}", text("ID"))?;
    let existing = || {
        let is_name = !name.is_empty() && !name.contains('/');
        anyhow::ensure!(is_name && place.is_dir(), "there is no volume {name}");
        Ok(json!({ "Name": name, "Mountpoint": place, "Status": { "plugged": "in" } }))
    };
    Ok(match method {
        "Plugin.Activate" => json!({ "Implements": ["VolumeDriver"] }),
        "VolumeDriver.Create" => {
            if let Some(why) = request["Opts"]["refuse"].as_str() {
                anyhow::bail!("{why}");
            }
            fs::create_dir_all(&place)?;
            json!({})
        }
        "VolumeDriver.Remove" => {
            existing()?;
            fs::remove_dir_all(&place)?;
            json!({})
        }
        "VolumeDriver.Mount" | "VolumeDriver.Path" => {
            json!({ "Mountpoint": existing()?["Mountpoint"] })
        }
        "VolumeDriver.Unmount" => json!({}),
        "VolumeDriver.Get" => json!({ "Volume": existing()? }),
        "VolumeDriver.List" => {
            let entries = fs::read_dir(directory)?.flatten();
            let names = entries.filter(|entry| entry.path().is_dir()).map(|entry| {
                json!({ "Name": entry.file_name().to_string_lossy(), "Mountpoint": entry.path() })
            });
            json!({ "Volumes": names.collect::<Vec<_>>() })
        }
        "VolumeDriver.Capabilities" => json!({ "Capabilities": { "Scope": "global" } }),
        _ => anyhow::bail!("there is no method {method}"),
    })
}
