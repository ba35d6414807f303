//! `vivace access` edits a credentials file.

use std::fs::{self, Permissions};
use std::os::unix::fs::{MetadataExt, PermissionsExt, symlink};
use std::path::Path;
use std::process::{Command, Stdio};

use crate::running::vivace;

fn access(file: &Path, arguments: &str) -> Command {
    let mut command = vivace(file.parent().unwrap());
    command.env("VIVACE_ACCESS_CREDENTIALS_FILE", file).arg("access").args(arguments.split(' '));
    command
}

/// The exit code, and what was printed on stdout.
fn run(file: &Path, arguments: &str) -> (i32, String) {
    let output = access(file, arguments).output().unwrap();
    (output.status.code().unwrap(), String::from_utf8(output.stdout).unwrap())
}

#[test]
fn edits_keep_the_comments_the_mode_and_a_link() {
    let folder = tempfile::tempdir().unwrap();
    let target = folder.path().join("target.yaml");
    let link = folder.path().join("link.yaml");
    fs::write(&target, "# The team\n").unwrap();
    fs::set_permissions(&target, Permissions::from_mode(0o640)).unwrap();
    symlink(&target, &link).unwrap();

    let (code, secret) = run(&link, "add ann --verbs read,admin");
    assert_eq!((code, secret.trim_end().len()), (0, 43));
    for arguments in [
        "add bob --verbs write --tenants shop",
        "add cy --verbs read --tenants all",
        "reset ann",
        "revoke cy",
        "check",
    ] {
        assert_eq!(run(&link, arguments).0, 0, "{arguments}");
    }

    let expected = "NAME  VERBS       TENANTS          CREDENTIALS  MASK\n\
                    ann   read,admin  [single-tenant]  secret       -\n\
                    bob   write       [shop]           secret       -\n";
    assert_eq!(run(&link, "list"), (0, expected.to_owned()));
    assert!(link.is_symlink() && fs::read_to_string(&target).unwrap().starts_with("# The team\nann:"));
    assert_eq!(target.metadata().unwrap().mode() & 0o777, 0o640);
    assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 2);
}

#[test]
fn a_new_login_gets_no_tenant_that_was_not_named() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("credentials.yaml");
    let assert_refused = |command: &mut Command| {
        let output = command.output().unwrap();
        assert_eq!((output.status.code(), output.stdout.len()), (Some(1), 0));
        assert!(String::from_utf8(output.stderr).unwrap().contains("--tenants"));
    };

    for arguments in ["add ann --verbs read", "new ann --verbs read"] {
        assert_refused(access(&file, arguments).env("VIVACE_MULTITENANCY_ENABLED", "true"));
    }
    assert!(run(&file, "new ann --verbs read").1.contains(r#"tenants: ["single-tenant"]"#));

    assert_eq!(run(&file, "add bank --tenants bank --verbs write").0, 0);
    assert_refused(&mut access(&file, "add ann --verbs read"));
}

#[test]
fn only_a_command_that_has_done_all_exits_with_zero() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("credentials.yaml");
    for arguments in ["list", "check", "revoke ann", "reset ann", "add ann --verbs admin --mask {}"] {
        assert_eq!(run(&file, arguments), (1, String::new()), "{arguments}");
    }
    assert!(!file.exists());

    let twice = run(&file, "new ann --verbs read").1 + &run(&file, "new ann --verbs read").1;
    fs::write(&file, twice).unwrap();
    let codes = ["list", "check", "add ann --verbs read", "reset ann", "check"]
        .map(|arguments| run(&file, arguments).0);
    assert_eq!(codes, [3, 1, 1, 0, 0]);
}

#[test]
fn concurrent_edits_do_not_undo_each_other() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("credentials.yaml");

    let start = |number| {
        let mut command = access(&file, &format!("add user-{number} --verbs read"));
        command.stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap()
    };
    let children: Vec<_> = (0..8).map(start).collect();
    for mut child in children {
        assert!(child.wait().unwrap().success());
    }

    assert_eq!(run(&file, "list").1.matches("user-").count(), 8);
}

#[test]
fn a_revocation_keeps_comments_and_the_files_beside() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("credentials.yaml");
    let draft = folder.path().join("credentials.yaml.new");
    let kept = ["# Müller left\n".as_bytes(), run(&file, "new ann --verbs read").1.as_bytes()].concat();
    fs::write(&file, [&kept, run(&file, "new bob --verbs read").1.as_bytes()].concat()).unwrap();
    fs::write(&draft, "a draft").unwrap();

    assert_eq!(["check", "list", "revoke bob"].map(|arguments| run(&file, arguments).0), [0, 0, 0]);
    assert_eq!(fs::read(&file).unwrap(), kept);
    assert_eq!(fs::read_to_string(&draft).unwrap(), "a draft");
}

#[test]
fn a_file_in_latin_1_is_refused_and_not_changed() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("credentials.yaml");
    let content = [b"# M\xfcller left\n", run(&file, "new ann --verbs read").1.as_bytes()].concat();
    fs::write(&file, &content).unwrap();

    for arguments in ["check", "revoke ann"] {
        let output = access(&file, arguments).output().unwrap();
        let complaint = String::from_utf8_lossy(&output.stderr);
        assert!(!output.status.success() && complaint.contains("line 1 is neither UTF-8"), "{output:?}");
    }
    assert_eq!(fs::read(&file).unwrap(), content);
}
