//! `import`: copies files, or a running server or cluster, into a running server or cluster.

use std::path::Path;

use admin::cli::{ExistingKeys, ImportArguments};
use anyhow::{anyhow, bail};
use import::{CopyOptions, Definitions, Endpoint, ExistingKeyPolicy, FileSet, SendOptions, UserCopy};
use node::config::ImportFrom;

use crate::net::connector;
use crate::tools::terminal::Terminal;

/// What is imported.
pub(crate) enum Source {
    /// RDB or append-only files. If `may_be_truncated` is set, an append-only file may end in the middle of a command.
    Files {
        files: Vec<FileSet>,
        may_be_truncated: bool,
    },
    Server(Endpoint),
}

impl Source {
    /// Builds the source that the arguments of `cairn-admin import` name.
    pub(crate) fn of(arguments: &ImportArguments) -> anyhow::Result<Self> {
        let mut files = Vec::new();
        for word in &arguments.sources {
            match ImportFrom::parse(word.as_bytes()).map_err(anyhow::Error::msg)? {
                ImportFrom::File(path) => files.push(open_files(&path)?),
                ImportFrom::Server(_) if arguments.sources.len() > 1 => {
                    bail!("name one node of the source: the other masters of its cluster are found through it");
                }
                ImportFrom::Server(url)
                    if !url.uses_tls && (arguments.source_cacert.is_some() || arguments.source_cert.is_some()) =>
                {
                    bail!("{url} has no TLS: write rediss:// to use --source-cacert or --source-cert");
                }
                ImportFrom::Server(_) => {
                    return connector::endpoint(&arguments.source_access(word), connector::COPY_TIMEOUT)
                        .map(Self::Server);
                }
            }
        }
        Ok(Self::Files { files, may_be_truncated: arguments.allow_partial })
    }
}

/// Finds the RDB file or the files of the append-only file at this path.
pub(crate) fn open_files(path: &Path) -> anyhow::Result<FileSet> {
    // The path may be a server address without its scheme. It may then contain a password, which the error must not
    // repeat.
    if !path.exists() && path.to_string_lossy().contains([':', '@']) {
        bail!("the source is no file, and no URL: a server is written as redis://USER:PASSWORD@HOST:PORT");
    }
    Ok(import::of_path(path)?)
}

/// How to treat keys that already exist in the target, according to the flags.
pub(crate) fn existing(flags: ExistingKeys) -> ExistingKeyPolicy {
    match (flags.replace, flags.keep_existing) {
        (true, _) => ExistingKeyPolicy::Replace,
        (_, true) => ExistingKeyPolicy::Keep,
        _ => ExistingKeyPolicy::Refuse,
    }
}

/// Runs the import. The last line of the result is a complete summary, because the admin API shows only that line as
/// the operation's note.
pub(crate) fn import(
    arguments: &ImportArguments,
    source: Source,
    target: &Endpoint,
    users: UserCopy,
    is_forced: bool,
    terminal: &Terminal,
) -> anyhow::Result<Vec<String>> {
    let ImportArguments { follow: follows, mirror, skip_unsupported: skips_unsupported, .. } = *arguments;
    let (existing, is_dry_run) = (existing(arguments.existing), terminal.is_dry_run);
    let mut warnings = Vec::new();
    let (name, copied) = match source {
        Source::Files { .. } if follows || mirror => bail!("--follow and --mirror need a running server, not a file"),
        Source::Files { .. } if arguments.mirror_users => {
            bail!("--mirror-users needs a running server: a file has no users")
        }
        Source::Files { files, may_be_truncated } => {
            let options = SendOptions {
                existing,
                users: UserCopy::Required,
                slots: slot::SlotSet::all(),
                is_direct: false,
                may_be_truncated,
                skips_unsupported,
                warns_of_empty_slots: true,
                compares_values: true,
                repeat_with: None,
                is_dry_run,
            };
            warnings.extend(files.iter().filter_map(import::warn_of_part));
            let names: Vec<String> = files.iter().map(|found| found.name.display().to_string()).collect();
            (names.join(", "), import::send(&files, Definitions::default(), target, &options, terminal))
        }
        Source::Server(_) if existing == ExistingKeyPolicy::Keep => {
            bail!("--keep-existing needs files: the keys of a running source change")
        }
        Source::Server(source) => {
            let options = CopyOptions {
                replaces: existing == ExistingKeyPolicy::Replace || mirror,
                deletes_others: mirror,
                is_forced,
                follows,
                skips_unsupported,
                users,
                is_dry_run,
            };
            (source.address.clone(), import::copy(&source, target, options, terminal))
        }
    };
    let summary = copied.map_err(|why| anyhow!(why))?;
    let verb = if is_dry_run { "can be" } else { "was" };
    let mut last = format!("{name} {verb} copied to {}: keys: {}", target.address, summary.show_keys());
    warnings.iter().chain(&summary.warnings).for_each(|warning| last += &format!("; WARNING: {warning}"));
    match &summary.not_copied()[..] {
        [] => (),
        [only] => last += &format!("; not copied: {only}"),
        all => {
            last +=
                &format!("; {} things are not copied: the lines before list them, or the log of the node", all.len())
        }
    }
    Ok(summary.lines().into_iter().chain([last]).collect())
}
