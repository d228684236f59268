//! Runs the program of the released manual that `PROCONSUL_PROGRAM` names. The arguments belong to that program, and a program that
//! starts its own executable again passes the variable to its child.
use std::{env, process::ExitCode};

/// The name of a program, and its `main`.
type Program = (&'static str, fn() -> ExitCode);

// A module for each program, and the table `PROGRAMS`.
include!(env!("PROGRAMS"));

fn main() -> ExitCode {
    let wanted = env::var("PROCONSUL_PROGRAM").unwrap_or_default();
    let Some((_, main)) = PROGRAMS.iter().find(|(name, _)| *name == wanted) else {
        eprintln!("this build has no program {wanted:?}: run `cargo xtask documented`");
        return ExitCode::FAILURE;
    };
    main()
}
