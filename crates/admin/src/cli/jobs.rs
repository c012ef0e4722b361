//! The `cairn-admin` commands that copy data: their arguments, and the context that the binary runs them with. The
//! comments on the arguments are the help and the manual page.

use std::path::PathBuf;

use clap::Args;

use super::TlsFiles;

pub(super) const BACKUP_EXAMPLES: &str = "\
Examples:
  cairn-admin backup /mnt/backups --from 127.0.0.1:6379
  cairn-admin backup /mnt/backups --from rediss://db.example:6380 --cacert ca.pem --user backup --follow --keep 7d,8w
  cairn-admin backup /mnt/backups --from 127.0.0.1:6379 --store s3://bucket/cairn
  cairn-admin backup                 the node of --host writes to its own backup-dir";

pub(super) const VERIFY_EXAMPLES: &str = "\
Examples:
  cairn-admin verify /mnt/backups
  cairn-admin verify /mnt/backups --replay
  cairn-admin verify --store s3://bucket/cairn";

pub(super) const RESTORE_EXAMPLES: &str = "\
Examples:
  cairn-admin restore /mnt/backups --into 127.0.0.1:7000
  cairn-admin restore /mnt/backups --into 127.0.0.1:7000 --at 2026-12-19T10:00:00Z --keep-existing --dry-run
  cairn-admin restore /mnt/backups --config /etc/cairn/cairn.conf
  cairn-admin restore /mnt/backups --dir data --shard 2/3
  cairn-admin restore --store s3://bucket/cairn --dir /data";

pub(super) const IMPORT_EXAMPLES: &str = "\
Examples:
  cairn-admin import dump.rdb --into 127.0.0.1:7000
  cairn-admin import redis://old.example:6379 --into 127.0.0.1:7000 --follow
  cairn-admin import rediss://copier@old.example:6380 --source-cacert old-ca.pem --into 127.0.0.1:7000
  cairn-admin import redis://old.example:6379        the node of --host copies, and goes on without you";

pub(super) const RECOVER_EXAMPLES: &str = "\
Examples:
  cairn-admin recover                                           show the best copies, ask, and go on from them
  cairn-admin recover 212e4d31 --allow-empty --force            one shard of a cluster, even if no copy is left
  cairn-admin recover --config /etc/cairn/cairn.conf            a stopped server goes on alone
  cairn-admin recover --dir /var/lib/cairn --output rescued     a stopped node's shards become a backup";

/// A command that runs on the operator's machine.
pub enum Job {
    /// `backup DIR`
    Backup(BackupArguments),
    /// `backups`
    List(ListArguments),
    /// `verify`
    Verify(VerifyArguments),
    /// `restore`
    Restore(Box<RestoreArguments>),
    /// `import`
    Import(Box<ImportArguments>),
    /// `recover` for a stopped node
    Recover(RecoverArguments),
    /// `log`
    Log(super::LogCommand),
    /// `module`
    Module(super::ModuleCommand),
}

/// The global options, as a job needs them.
pub struct JobContext {
    /// The running Cairn server or cluster that the job reads or writes, if it needs one.
    pub cairn: Option<Access>,
    /// `--dry-run`
    pub is_dry_run: bool,
    /// `--force`
    pub is_forced: bool,
}

/// How to reach a running server or cluster.
#[derive(Clone)]
pub struct Access {
    /// `HOST:PORT`, or a URL. Without a scheme, a CA file turns TLS on.
    pub url: String,
    /// The name to log in with, if the URL has none.
    pub user: Option<String>,
    /// The password, if the URL has none.
    pub password: Option<String>,
    /// The files for TLS.
    pub tls: TlsFiles,
}

/// The arguments of `backup`.
#[derive(Args, Clone, Default)]
pub struct BackupArguments {
    /// The backup directory on this machine. If omitted, the node of --host writes to its backup-dir
    pub directory: Option<PathBuf>,
    /// The client port of any node: HOST:PORT, redis://... or rediss://... If omitted, the node of --host supplies one
    #[arg(long, value_name = "URL", requires = "directory")]
    pub from: Option<String>,
    /// Keep copying the log until Ctrl-C, so that any point in time can be restored
    #[arg(long, requires = "directory")]
    pub follow: bool,
    /// Remove old backups: 7d,8w keeps all backups of the last 7 days, and one per week for 8 weeks
    #[arg(long, value_name = "AGES", requires = "directory")]
    pub keep: Option<String>,
    /// Also send the backup to s3://BUCKET/PREFIX or file:///DIRECTORY
    #[arg(long, value_name = "URL", requires = "directory")]
    pub store: Option<String>,
    /// How long a shard may be without a leader that answers (default: 30)
    #[arg(long, value_name = "SECONDS", requires = "directory")]
    pub timeout: Option<u32>,
    /// Flags for `cairn-server --backup`
    #[arg(last = true, hide = true, conflicts_with_all = ["from", "follow", "keep", "store", "timeout"])]
    pub further: Vec<String>,
}

/// The arguments of `backups`.
#[derive(Args, Clone)]
pub struct ListArguments {
    /// The backup directory
    #[arg(required_unless_present = "store", conflicts_with = "store")]
    pub directory: Option<PathBuf>,
    /// List the backups of s3://BUCKET/PREFIX or file:///DIRECTORY
    #[arg(long, value_name = "URL")]
    pub store: Option<String>,
}

/// The arguments of `verify`.
#[derive(Args, Clone, Default)]
pub struct VerifyArguments {
    /// The backup directory, or the folder of one backup. With --store: where to download each backup while it is read
    #[arg(required_unless_present = "store")]
    pub directory: Option<PathBuf>,
    /// Read the backups of s3://BUCKET/PREFIX or file:///DIRECTORY
    #[arg(long, value_name = "URL")]
    pub store: Option<String>,
    /// Also rebuild each shard in memory, and compare its digest and key count with those that the server reported
    #[arg(long)]
    pub replay: bool,
}

/// The arguments of `restore`.
#[derive(Args, Clone, Default)]
pub struct RestoreArguments {
    /// The backup directory, or the folder of one backup. If several are given, each shard comes from its best copy
    #[arg(required_unless_present = "store", value_name = "DIRECTORY")]
    pub directories: Vec<PathBuf>,
    /// Fetch the backup from s3://BUCKET/PREFIX or file:///DIRECTORY. If a DIRECTORY is given, the download is kept
    /// there
    #[arg(long, value_name = "URL")]
    pub store: Option<String>,
    /// Restore the state at this time, such as 2026-12-19T10:00:00Z. Default: the newest state
    #[arg(long, value_name = "MOMENT")]
    pub at: Option<String>,
    /// Use only the backup with this name, as `backups` lists it
    #[arg(long, value_name = "NAME")]
    pub backup: Option<String>,
    /// Write to the running server or cluster with this client port. If no destination is given, the node of --host
    /// supplies one
    #[arg(long, value_name = "URL", conflicts_with_all = ["dir", "config", "files"])]
    pub into: Option<String>,
    /// Restore only the keys of these slots, such as 0-99,200, into a running server or cluster
    #[arg(long, value_name = "SLOTS", conflicts_with_all = ["dir", "config", "files"])]
    pub slots: Option<String>,
    /// Write this data directory, which must be empty or new
    #[arg(long, value_name = "DIR")]
    pub dir: Option<PathBuf>,
    /// Write the data directory of the node with this configuration file
    #[arg(long, value_name = "FILE")]
    pub config: Option<PathBuf>,
    /// Write the data directory for one master of a new cluster: 2/3 is the second of three
    #[arg(long, value_name = "N/COUNT")]
    pub shard: Option<String>,
    /// Write an RDB file for each shard into this directory
    #[arg(long, value_name = "DIR", conflicts_with_all = ["dir", "config", "shard"])]
    pub files: Option<PathBuf>,
    /// The server that will load the RDB files. Redis and Valkey differ in how they store hash field TTLs and streams
    #[arg(long = "for", value_name = "SERVER", value_parser = ["valkey", "redis"], requires = "files")]
    pub files_for: Option<String>,
    #[command(flatten)]
    #[allow(missing_docs, reason = "clap would show it as the help of the command")]
    pub existing: ExistingKeys,
    /// Restore no users, so that those of the running target or of the node's files apply
    #[arg(long, conflicts_with = "files")]
    pub skip_users: bool,
    /// Also delete the users that only the running target has, apart from `default` and your login
    #[arg(long, conflicts_with_all = ["skip_users", "keep_existing", "dir", "config", "files"])]
    pub mirror_users: bool,
    /// Restore even if slots or keys are missing, and list what is missing
    #[arg(long)]
    pub allow_partial: bool,
    /// Flags for `cairn-server --restore`
    #[arg(last = true, hide = true)]
    #[arg(conflicts_with_all = ["store", "at", "backup", "into", "slots", "dir", "config", "shard", "files", "replace", "keep_existing", "skip_users", "mirror_users", "allow_partial"])]
    pub further: Vec<String>,
}

impl RestoreArguments {
    /// Whether the destination is a running server or cluster.
    pub fn is_into_running(&self) -> bool {
        self.dir.is_none() && self.config.is_none() && self.files.is_none()
    }
}

/// What happens to keys that the running target has already. Without a flag, the command is refused.
#[derive(Args, Clone, Copy, Default)]
pub struct ExistingKeys {
    /// Replace keys that the target has already
    #[arg(long)]
    pub replace: bool,
    /// Leave keys that the target has already as they are, and add the others
    #[arg(long, conflicts_with = "replace")]
    pub keep_existing: bool,
}

/// The arguments of `import`.
#[derive(Args, Clone, Default)]
pub struct ImportArguments {
    /// redis://USER:PASSWORD@HOST:PORT or rediss://... of any node; or RDB files, an append-only file or an appendonlydir
    #[arg(required = true, value_name = "SOURCE")]
    pub sources: Vec<String>,
    /// Write to the running server or cluster with this client port. If omitted, the node of --host supplies one
    #[arg(long, value_name = "URL")]
    pub into: Option<String>,
    #[command(flatten)]
    #[allow(missing_docs, reason = "clap would show it as the help of the command")]
    pub existing: ExistingKeys,
    /// Keep copying changes until Ctrl-C, even while the source is idle
    #[arg(long)]
    pub follow: bool,
    /// Give the target the keys of a running source, and delete its other keys
    #[arg(long, conflicts_with = "keep_existing")]
    pub mirror: bool,
    /// Import a truncated append-only file up to its incomplete last command
    #[arg(long)]
    pub allow_partial: bool,
    /// Leave out keys that Cairn cannot load, and list them
    #[arg(long)]
    pub skip_unsupported: bool,
    /// Leave the users of the running target as they are
    #[arg(long)]
    pub skip_users: bool,
    /// Give the target the users of a running source, with their passwords, and delete its other users. Your login at
    /// the target stays
    #[arg(long, conflicts_with = "skip_users")]
    pub mirror_users: bool,
    /// Log in to the source as this user
    #[arg(long, env = "CAIRNADMIN_SOURCE_USER", value_name = "USER")]
    pub source_user: Option<String>,
    /// The password for the source. Prefer the environment variable: other users can see arguments
    #[arg(long, env = "CAIRNADMIN_SOURCE_PASSWORD", hide_env_values = true, value_name = "PASSWORD")]
    pub source_password: Option<String>,
    /// For a rediss:// source, trust the CA certificates in this file instead of those of this machine
    #[arg(long, value_name = "FILE")]
    pub source_cacert: Option<PathBuf>,
    /// Refuse a source whose certificate the revocation lists in this file name
    #[arg(long, value_name = "FILE", requires = "source_cacert")]
    pub source_crl: Option<PathBuf>,
    /// Present this client certificate to the source
    #[arg(long, value_name = "FILE")]
    pub source_cert: Option<PathBuf>,
    /// The private key of --source-cert, if it is in a separate file
    #[arg(long, value_name = "FILE", requires = "source_cert")]
    pub source_key: Option<PathBuf>,
    /// Flags for `cairn-server --import`
    #[arg(last = true, hide = true, conflicts_with_all = ["into", "keep_existing", "mirror", "allow_partial", "follow", "skip_unsupported", "skip_users", "mirror_users"])]
    pub further: Vec<String>,
}

impl ImportArguments {
    /// Whether the import runs on the node of `--host` instead of locally. It does if the source is one `redis://` URL,
    /// and the admin API supports all given options.
    pub(super) fn runs_on_node(&self) -> bool {
        let has_flag = self.existing.keep_existing
            || self.mirror
            || self.allow_partial
            || self.follow
            || self.skip_unsupported
            || self.skip_users
            || self.mirror_users;
        let has_login = self.source_user.is_some() || self.source_password.is_some();
        let has_tls = self.source_cacert.is_some() || self.source_cert.is_some();
        let is_plain_url = matches!(&self.sources[..], [url] if url.starts_with("redis://"));
        is_plain_url && self.into.is_none() && self.further.is_empty() && !(has_flag || has_login || has_tls)
    }

    /// How to reach a running source.
    pub fn source_access(&self, url: &str) -> Access {
        let tls = TlsFiles {
            cacert: self.source_cacert.clone(),
            crl: self.source_crl.clone(),
            cert: self.source_cert.clone(),
            key: self.source_key.clone(),
        };
        Access { url: url.to_owned(), user: self.source_user.clone(), password: self.source_password.clone(), tls }
    }
}

/// The arguments of `recover`.
#[derive(Args, Clone, Default)]
pub struct RecoverArguments {
    /// In a cluster: the shard to recover (default: all that need it). Otherwise: the running server that continues
    /// (default: the one with the longest log)
    #[arg(value_name = "SHARD|NODE", conflicts_with_all = ["dir", "config"])]
    pub node: Option<String>,
    /// Let a shard without any surviving copy restart without keys
    #[arg(long, conflicts_with_all = ["dir", "config"])]
    pub allow_empty: bool,
    /// The data directory of a stopped node on this machine
    #[arg(long, value_name = "DIR", group = "stopped")]
    pub dir: Option<PathBuf>,
    /// The configuration file of a stopped node on this machine
    #[arg(long, value_name = "FILE", group = "stopped")]
    pub config: Option<PathBuf>,
    /// Leave the stopped node as it is, and write its shards as a backup into this directory
    #[arg(long, value_name = "DIR", requires = "stopped")]
    pub output: Option<PathBuf>,
}
