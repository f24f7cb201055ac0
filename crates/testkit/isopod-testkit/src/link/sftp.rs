//! The link that splits the directories of SFTP, version 3, into pages, and empties them.

use std::collections::HashMap;
use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::Mutex;

use super::{Draws, Relay, lock};

const SSH_FXP_CLOSE: u8 = 4;
const SSH_FXP_READDIR: u8 = 12;
const SSH_FXP_STATUS: u8 = 101;
const SSH_FXP_NAME: u8 = 104;
/// `SSH_FX_EOF`, with an empty message in no language.
const END_OF_DIRECTORY: [u8; 12] = [0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0, 0];
/// The flag and the size in bytes of each attribute: size, owner, permissions and times.
const ATTRIBUTES: [(usize, usize); 4] = [(1, 8), (2, 8), (4, 4), (8, 8)];
/// A packet starts with its type and the request's ID.
const HEADER_BYTES: usize = 5;

pub(super) struct Directories(pub(super) Mutex<Draws>);

impl Relay for Directories {
    /// Passes on one request at a time, which is how OpenSSH's server takes them.
    fn relay(&self, client: TcpStream, server: SocketAddr) -> io::Result<()> {
        let server = TcpStream::connect(server)?;
        server.set_nodelay(true)?;
        // The entries that the client has yet to get, by handle.
        let mut unread = HashMap::<Vec<u8>, Vec<Vec<u8>>>::new();

        loop {
            let request = receive(&client)?;
            let forward = || send(&server, &request).and_then(|()| receive(&server));
            let (header, handle) = request.split_at(HEADER_BYTES);
            let answer = |kind: u8, content: &[u8]| [&[kind][..], &header[1..], content].concat();
            if header[0] == SSH_FXP_CLOSE {
                unread.remove(handle);
            }
            if header[0] != SSH_FXP_READDIR {
                send(&client, &forward()?)?;
                continue;
            }
            if !unread.contains_key(handle) && lock(&self.0).is_empty_answer() {
                send(&client, &answer(SSH_FXP_STATUS, &END_OF_DIRECTORY))?;
                continue;
            }

            let entries = unread.entry(handle.to_vec()).or_default();
            if entries.is_empty() {
                let batch = forward()?;
                if batch[0] != SSH_FXP_NAME {
                    send(&client, &batch)?;
                    continue;
                }
                *entries = entries_of(&batch[HEADER_BYTES..]);
            }
            let page = entries.split_off(lock(&self.0).below(entries.len() + 1));
            let count = (page.len() as u32).to_be_bytes();
            send(&client, &answer(SSH_FXP_NAME, &[&count[..], &page.concat()].concat()))?;
        }
    }
}

/// Splits the content of `SSH_FXP_NAME`. An entry is a name, a line of `ls -l`, and attributes.
fn entries_of(content: &[u8]) -> Vec<Vec<u8>> {
    let number = |at: usize| {
        u32::from_be_bytes(content[at..at + 4].try_into().expect("four bytes")) as usize
    };
    let mut entries = Vec::new();
    let mut end = 4;
    for _ in 0..number(0) {
        let start = end;
        end += 4 + number(end);
        end += 4 + number(end);
        let flags = number(end);
        let present = ATTRIBUTES.iter().filter(|(flag, _)| flags & flag != 0);
        end += 4 + present.map(|(_, bytes)| bytes).sum::<usize>();
        entries.push(content[start..end].to_vec());
    }
    entries
}

fn receive(mut stream: &TcpStream) -> io::Result<Vec<u8>> {
    let mut length = [0; 4];
    stream.read_exact(&mut length)?;
    let mut packet = vec![0; u32::from_be_bytes(length) as usize];
    stream.read_exact(&mut packet)?;
    Ok(packet)
}

fn send(mut stream: &TcpStream, packet: &[u8]) -> io::Result<()> {
    stream.write_all(&[&(packet.len() as u32).to_be_bytes()[..], packet].concat())
}
