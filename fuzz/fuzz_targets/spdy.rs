//! SPDY: any bytes from a client open streams or end the connection.
#![no_main]

use std::io::Cursor;

use isopod_streams::{ProcessOptions, Protocol, accept_process};

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
    let connection = Box::new(tokio::io::join(Cursor::new(bytes.to_vec()), tokio::io::sink()));
    let options = ProcessOptions { stdin: true, stdout: true, stderr: true, tty: true };
    drop(runtime.block_on(accept_process(connection, Protocol::Spdy, options)));
});
