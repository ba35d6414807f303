//! `vivace service check`: finds what is wrong with the service's files, and changes nothing. An upgrade runs it, too.

use anyhow::{Result, ensure};
use vivace_access::CredentialsFile;
use vivace_cli::{print, print_error};

use crate::backup_timer;
use crate::certificates::Chain;
use crate::private_ca;
use crate::unit::{self, Unit};

pub(crate) fn run(unit: &Unit) -> Result<()> {
    let file = unit::read_settings_file()?;
    let mut has_warnings = unit.warn_of_lines(&file)?;
    let settings = unit.settings(&unit.variables(&file)?)?;

    let mut warnings = Vec::new();
    let served = settings.certificate_file.map(|path| Chain::read(&unit.home.join(path))).transpose()?;
    if let Some(Err(error)) = served.as_ref().map(Chain::require_usable) {
        warnings.push(format!("the server's certificate is not valid: {error}"));
    }
    warnings.extend(private_ca::warning(served.as_ref())?);

    if !settings.credentials_file.as_os_str().is_empty() {
        let path = unit.home.join(settings.credentials_file);
        let credentials = CredentialsFile::read(&path)?;
        warnings
            .extend(credentials.mistakes().iter().map(|mistake| format!("{}: {mistake}", path.display())));
        if credentials.logins().is_empty() {
            warnings.push(format!("{} has no valid login", path.display()));
        }
    }

    warnings.extend(backup_timer::warning()?.map(str::to_owned));

    for warning in warnings {
        print_error(&format!("Warning: {warning}"));
        has_warnings = true;
    }
    ensure!(!has_warnings, "the service needs your attention: see the warnings above");
    print("The settings, certificates and credentials are valid.\n")
}
