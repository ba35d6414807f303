//! `vivace service run`: executes a command as the user of the service, with its settings and its address.

use std::env;
use std::ffi::OsString;
use std::os::unix::process::CommandExt;

use anyhow::{Error, Result};
use vivace_cli::{ENDPOINT_VARIABLE, print_error};

use crate::setup::client_variables;
use crate::unit::{self, Unit};

/// Replaces this process by a command of vivace, so it returns only why that failed.
pub(crate) fn run(unit: &Unit, arguments: &[OsString]) -> Result<Error> {
    let mut variables = unit.variables(&unit::read_settings_file()?)?;
    // The working folder stays the caller's, for the paths among the arguments.
    if let Some(folder) = variables.get_mut("VIVACE_DATA_DIR") {
        *folder = unit.home.join(&folder).display().to_string();
    }

    // Another server may have another CA, and the prober must read where it writes.
    if env::var_os(ENDPOINT_VARIABLE).is_none() && !arguments.iter().any(is_address) {
        match client_variables(unit, &variables) {
            Ok(defaults) => variables = defaults.into_iter().chain(variables).collect(),
            // A restore must also work with a damaged certificate.
            Err(error) => print_error(&format!("Warning: the server's address is unknown: {error:#}")),
        }
    }
    variables.retain(|name, _| env::var_os(name).is_none());

    let error = unit.vivace()?.args(arguments).env("HOME", &unit.home).envs(variables).exec();
    Ok(Error::new(error).context("failed to run setpriv"))
}

fn is_address(argument: &OsString) -> bool {
    ["--endpoint", "--otlp"].iter().any(|option| argument.to_string_lossy().starts_with(option))
}
