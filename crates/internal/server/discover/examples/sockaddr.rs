//! Prints what each template of the standard input, one a line, gives on this machine.
use std::io;

use proconsul_discover::sockaddr::{Machine, expand};

fn main() -> io::Result<()> {
    let machine = Machine::read()?;
    for template in io::stdin().lines() {
        let template = template?;
        match expand(&template, &machine) {
            Ok(text) => println!("{template}\n=> {text}"),
            Err(error) => println!("{template}\n=> ERROR {error}"),
        }
    }
    Ok(())
}
