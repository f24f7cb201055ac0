//! Copies the file at a URL to standard output: `download URL`.

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let url = std::env::args().nth(1).ok_or("usage: download URL")?;
    let mut response = isopod_http::blocking::Client::from_environment()?.get(&url)?;
    std::io::copy(&mut response, &mut std::io::stdout().lock())?;
    Ok(())
}
