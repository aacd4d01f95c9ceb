//! The simulated disk of `storage`, mounted, so that real processes can lose their power on it.
//!
//! The kernel hands each call for a file below the mount point to this process ([`Disk::mount`] needs
//! `/dev/fuse` and the right to mount). It keeps what it read or wrote in memory of its own, which is
//! why [`Disk::lose_power`] mounts anew.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use fuser::{
    BackgroundSession, Errno, FileAttr, FileHandle, FileType, Filesystem, FopenFlags, Generation,
    INodeNo, Mode, ReplyAttr, ReplyCreate, ReplyData, ReplyDirectory, ReplyEmpty, ReplyEntry,
    ReplyOpen, ReplyStatfs, ReplyWrite, Request, SecurityContext, SetAttr,
};
use parking_lot::Mutex;
use storage::fs::{DirEntry, File, FileSystem, OpenMode, SimFs, SimOptions};

/// Nobody else changes the disk, so the kernel may remember what it was told.
const REMEMBERED: Duration = Duration::from_secs(3600);
const BLOCK_BYTES: u32 = 4096;
/// What `fallocate` is asked for if the file shall keep its length.
const KEEP_SIZE: i32 = 1;
const PUNCH_HOLE: i32 = 2 | KEEP_SIZE;
/// Files have the numbers of their inodes plus this, directories smaller ones.
const FIRST_FILE: u64 = 1 << 32;

/// A mounted disk. Who drops it while a process uses it makes that process fail.
pub struct Disk {
    fs: SimFs,
    mount_point: PathBuf,
    mounted: Option<BackgroundSession>,
}

impl Disk {
    /// Mounts an empty disk on a directory. The seed decides what a power cut leaves.
    pub fn mount(mount_point: &Path, options: SimOptions) -> io::Result<Self> {
        let mut disk = Disk {
            fs: SimFs::with_options(options),
            mount_point: mount_point.to_owned(),
            mounted: None,
        };
        disk.mount_again()?;
        Ok(disk)
    }

    /// What is on the disk; its root is `/`.
    pub fn files(&self) -> &SimFs {
        &self.fs
    }

    /// Loses a random part of what was not synced. To be called when the processes that used the
    /// disk are dead.
    pub fn lose_power(&mut self) -> io::Result<()> {
        if let Some(mounted) = self.mounted.take() {
            mounted.umount_and_join()?;
        }
        self.fs.crash();
        self.mount_again()
    }

    /// Swaps in an empty disk. To be called when the processes that used the old one are dead.
    pub fn replace(&mut self, options: SimOptions) -> io::Result<()> {
        if let Some(mounted) = self.mounted.take() {
            mounted.umount_and_join()?;
        }
        self.fs = SimFs::with_options(options);
        self.mount_again()
    }

    fn mount_again(&mut self) -> io::Result<()> {
        let mounted = Mounted {
            fs: self.fs.clone(),
            nodes: Mutex::new(Nodes::new()),
        };
        let config = fuser::Config::default();
        self.mounted = Some(fuser::spawn_mount(mounted, &self.mount_point, &config)?);
        Ok(())
    }
}

/// One life of the disk, as the kernel sees it.
struct Mounted {
    fs: SimFs,
    nodes: Mutex<Nodes>,
}

/// The numbers by which the kernel knows files and directories.
struct Nodes {
    known: BTreeMap<u64, Node>,
    /// Of directories.
    numbers: BTreeMap<PathBuf, u64>,
    /// What open directories held when they were opened, so that they can be emptied while they are
    /// read.
    listings: BTreeMap<u64, Vec<DirEntry>>,
    next: u64,
}

struct Node {
    /// The last one, if it was removed since. Of a file with several links, the first that was seen.
    path: PathBuf,
    /// `None`: a directory.
    file: Option<Arc<dyn File>>,
    /// How often the kernel was told of it; it says when it has forgotten that.
    told: u64,
}

impl Nodes {
    fn new() -> Self {
        let root = Node {
            path: "/".into(),
            file: None,
            told: 1,
        };
        Nodes {
            known: [(INodeNo::ROOT.0, root)].into(),
            numbers: [("/".into(), INodeNo::ROOT.0)].into(),
            listings: BTreeMap::new(),
            next: INodeNo::ROOT.0 + 1,
        }
    }

    fn get(&self, number: INodeNo) -> io::Result<&Node> {
        let node = self.known.get(&number.0);
        node.ok_or_else(|| io::ErrorKind::NotFound.into())
    }

    fn child(&self, parent: INodeNo, name: &OsStr) -> io::Result<PathBuf> {
        Ok(self.get(parent)?.path.join(name))
    }

    fn file(&self, number: INodeNo) -> io::Result<Arc<dyn File>> {
        let file = self.get(number)?.file.clone();
        file.ok_or_else(|| io::ErrorKind::IsADirectory.into())
    }

    /// Numbers a file or directory if it has none, and counts that the kernel is told.
    fn tell(&mut self, path: PathBuf, file: Option<Arc<dyn File>>) -> io::Result<INodeNo> {
        self.next += 1;
        let number = match &file {
            Some(file) => FIRST_FILE + file.inode()?.number,
            None => *self.numbers.entry(path.clone()).or_insert(self.next),
        };
        let node = Node {
            path,
            file,
            told: 0,
        };
        self.known.entry(number).or_insert(node).told += 1;
        Ok(INodeNo(number))
    }

    fn forget(&mut self, number: INodeNo, times: u64) {
        let Some(node) = self.known.get_mut(&number.0) else {
            return;
        };
        node.told = node.told.saturating_sub(times);
        if node.told == 0 && number != INodeNo::ROOT {
            if self.numbers.get(&node.path) == Some(&number.0) {
                self.numbers.remove(&node.path);
            }
            self.known.remove(&number.0);
        }
    }

    fn renamed(&mut self, from: &Path, to: &Path) {
        self.numbers.remove(to);
        // With everything below, if it is a directory.
        for (number, node) in &mut self.known {
            let Ok(below) = node.path.strip_prefix(from) else {
                continue;
            };
            let new: PathBuf = to.components().chain(below.components()).collect();
            if self.numbers.get(&node.path) == Some(number) {
                self.numbers.remove(&node.path);
                self.numbers.insert(new.clone(), *number);
            }
            node.path = new;
        }
    }

    fn attributes(&self, number: INodeNo) -> io::Result<FileAttr> {
        let (kind, perm, size, links) = match &self.get(number)?.file {
            Some(file) => (
                FileType::RegularFile,
                0o644,
                file.len()?,
                file.inode()?.links,
            ),
            None => (FileType::Directory, 0o755, 0, 1),
        };
        Ok(FileAttr {
            ino: number,
            size,
            blocks: size.div_ceil(512),
            atime: UNIX_EPOCH,
            mtime: UNIX_EPOCH,
            ctime: UNIX_EPOCH,
            crtime: UNIX_EPOCH,
            kind,
            perm,
            nlink: links as u32,
            uid: 0,
            gid: 0,
            rdev: 0,
            blksize: BLOCK_BYTES,
            flags: 0,
        })
    }
}

impl Mounted {
    fn lookup(&self, parent: INodeNo, name: &OsStr, mode: OpenMode) -> io::Result<FileAttr> {
        let mut nodes = self.nodes.lock();
        let path = nodes.child(parent, name)?;
        let file = match self.fs.open(&path, mode) {
            Ok(file) => Some(file),
            Err(error) if error.kind() == io::ErrorKind::IsADirectory => None,
            Err(error) => return Err(error),
        };
        let number = nodes.tell(path, file)?;
        nodes.attributes(number)
    }

    fn link_file(&self, number: INodeNo, parent: INodeNo, name: &OsStr) -> io::Result<FileAttr> {
        let nodes = self.nodes.lock();
        self.fs
            .hard_link(&nodes.get(number)?.path, &nodes.child(parent, name)?)?;
        drop(nodes);
        self.look(parent, name)
    }

    fn look(&self, parent: INodeNo, name: &OsStr) -> io::Result<FileAttr> {
        let path = self.nodes.lock().child(parent, name)?;
        match self.fs.exists(&path)? {
            true => self.lookup(parent, name, OpenMode::Write),
            false => Err(io::ErrorKind::NotFound.into()),
        }
    }

    fn make_dir(&self, parent: INodeNo, name: &OsStr) -> io::Result<FileAttr> {
        let path = self.nodes.lock().child(parent, name)?;
        if self.fs.exists(&path)? {
            return Err(io::ErrorKind::AlreadyExists.into());
        }
        self.fs.create_dir(&path)?;
        self.look(parent, name)
    }

    fn remove(&self, parent: INodeNo, name: &OsStr) -> io::Result<()> {
        self.fs.remove_file(&self.nodes.lock().child(parent, name)?)
    }

    fn remove_dir(&self, parent: INodeNo, name: &OsStr) -> io::Result<()> {
        let mut nodes = self.nodes.lock();
        let path = nodes.child(parent, name)?;
        if !self.fs.read_dir(&path)?.is_empty() {
            return Err(io::ErrorKind::DirectoryNotEmpty.into());
        }
        // The disk knows names by their paths, so a later directory of this name would inherit unsynced changes.
        self.fs.sync_dir(&path)?;
        self.fs.remove_dir_all(&path)?;
        nodes.numbers.remove(&path);
        Ok(())
    }

    fn rename_node(&self, from: (INodeNo, &OsStr), to: (INodeNo, &OsStr)) -> io::Result<()> {
        let mut nodes = self.nodes.lock();
        let from = nodes.child(from.0, from.1)?;
        let to = nodes.child(to.0, to.1)?;
        self.fs.rename(&from, &to)?;
        nodes.renamed(&from, &to);
        Ok(())
    }

    /// Acts on a file that may have been removed since it was opened.
    fn with_file<T>(
        &self,
        number: INodeNo,
        act: impl FnOnce(&dyn File) -> io::Result<T>,
    ) -> io::Result<T> {
        let file = self.nodes.lock().file(number)?;
        act(&*file)
    }

    fn list(&self, number: INodeNo) -> io::Result<u64> {
        let mut nodes = self.nodes.lock();
        let listing = self.fs.read_dir(&nodes.get(number)?.path)?;
        nodes.next += 1;
        let handle = nodes.next;
        nodes.listings.insert(handle, listing);
        Ok(handle)
    }
}

/// How the kernel names a failure of the simulated disk.
fn errno(error: io::Error) -> Errno {
    match error.kind() {
        io::ErrorKind::NotFound => Errno::ENOENT,
        io::ErrorKind::AlreadyExists => Errno::EEXIST,
        io::ErrorKind::IsADirectory => Errno::EISDIR,
        io::ErrorKind::NotADirectory => Errno::ENOTDIR,
        io::ErrorKind::DirectoryNotEmpty => Errno::ENOTEMPTY,
        io::ErrorKind::StorageFull => Errno::ENOSPC,
        _ => Errno::EIO,
    }
}

/// Answers with what was found, or with the failure.
macro_rules! answer {
    ($reply:ident, $result:expr, $found:pat => $answer:expr) => {
        match $result {
            Ok($found) => $answer,
            Err(error) => $reply.error(errno(error)),
        }
    };
}

impl Filesystem for Mounted {
    fn lookup(&self, _: &Request, parent: INodeNo, name: &OsStr, reply: ReplyEntry) {
        answer!(reply, self.look(parent, name), found => reply.entry(&REMEMBERED, &found, Generation(0)));
    }

    fn forget(&self, _: &Request, number: INodeNo, times: u64) {
        self.nodes.lock().forget(number, times);
    }

    fn getattr(&self, _: &Request, number: INodeNo, _: Option<FileHandle>, reply: ReplyAttr) {
        let found = self.nodes.lock().attributes(number);
        answer!(reply, found, found => reply.attr(&REMEMBERED, &found));
    }

    fn setattr(
        &self,
        _: &Request,
        number: INodeNo,
        SetAttr { size, .. }: SetAttr,
        _handle: Option<FileHandle>,
        _kill_suid_gid: bool,
        reply: ReplyAttr,
    ) {
        let resized = match size {
            Some(size) => self.with_file(number, |file| file.set_len(size)),
            None => Ok(()),
        };
        let found = resized.and_then(|()| self.nodes.lock().attributes(number));
        answer!(reply, found, found => reply.attr(&REMEMBERED, &found));
    }

    fn mkdir(
        &self,
        _: &Request,
        parent: INodeNo,
        name: &OsStr,
        _mode: Mode,
        _umask: Mode,
        _owner: fuser::Owner,
        _security_contexts: &[SecurityContext<'_>],
        reply: ReplyEntry,
    ) {
        answer!(reply, self.make_dir(parent, name), made => reply.entry(&REMEMBERED, &made, Generation(0)));
    }

    fn link(&self, _: &Request, number: INodeNo, parent: INodeNo, name: &OsStr, reply: ReplyEntry) {
        answer!(reply, self.link_file(number, parent, name), made => reply.entry(&REMEMBERED, &made, Generation(0)));
    }

    fn unlink(&self, _: &Request, parent: INodeNo, name: &OsStr, reply: ReplyEmpty) {
        answer!(reply, self.remove(parent, name), () => reply.ok());
    }

    fn rmdir(&self, _: &Request, parent: INodeNo, name: &OsStr, reply: ReplyEmpty) {
        answer!(reply, self.remove_dir(parent, name), () => reply.ok());
    }

    fn rename(
        &self,
        _: &Request,
        parent: INodeNo,
        name: &OsStr,
        new_parent: INodeNo,
        new_name: &OsStr,
        _flags: fuser::RenameFlags,
        _owner: Option<fuser::Owner>,
        reply: ReplyEmpty,
    ) {
        let moved = self.rename_node((parent, name), (new_parent, new_name));
        answer!(reply, moved, () => reply.ok());
    }

    fn create(
        &self,
        _: &Request,
        parent: INodeNo,
        name: &OsStr,
        _mode: Mode,
        _umask: Mode,
        _flags: fuser::OpenFlags,
        _kill_suid_gid: bool,
        _owner: fuser::Owner,
        _security_contexts: &[SecurityContext<'_>],
        reply: ReplyCreate,
    ) {
        let created = Mounted::lookup(self, parent, name, OpenMode::Write);
        let (handle, flags) = (FileHandle(0), FopenFlags::empty());
        answer!(reply, created, made => reply.created(&REMEMBERED, &made, Generation(0), handle, flags));
    }

    fn read(
        &self,
        _: &Request,
        number: INodeNo,
        _: FileHandle,
        offset: u64,
        size: u32,
        _: fuser::OpenFlags,
        _: Option<fuser::LockOwner>,
        reply: ReplyData,
    ) {
        let mut bytes = vec![0; size as usize];
        let read = self.with_file(number, |file| file.read_at(&mut bytes, offset));
        answer!(reply, read, count => reply.data(&bytes[..count]));
    }

    fn write(
        &self,
        _: &Request,
        number: INodeNo,
        _: FileHandle,
        offset: u64,
        bytes: &[u8],
        _: fuser::WriteFlags,
        _: fuser::OpenFlags,
        _: Option<fuser::LockOwner>,
        reply: ReplyWrite,
    ) {
        let written = self.with_file(number, |file| file.write_all_at(bytes, offset));
        answer!(reply, written, () => reply.written(bytes.len() as u32));
    }

    fn fsync(&self, _: &Request, number: INodeNo, _: FileHandle, _: bool, reply: ReplyEmpty) {
        answer!(reply, self.with_file(number, |file| file.sync_data()), () => reply.ok());
    }

    fn fsyncdir(&self, _: &Request, number: INodeNo, _: FileHandle, _: bool, reply: ReplyEmpty) {
        let path = self.nodes.lock().get(number).map(|node| node.path.clone());
        let synced = path.and_then(|path| self.fs.sync_dir(&path));
        answer!(reply, synced, () => reply.ok());
    }

    fn fallocate(
        &self,
        _: &Request,
        number: INodeNo,
        _: FileHandle,
        offset: u64,
        length: u64,
        mode: fuser::FallocateFlags,
        reply: ReplyEmpty,
    ) {
        let allocated = match mode.bits() {
            0 => self.with_file(number, |file| file.allocate(offset + length)),
            KEEP_SIZE => Ok(()),
            PUNCH_HOLE => self.with_file(number, |file| file.punch_hole(offset..offset + length)),
            _ => return reply.error(Errno::EOPNOTSUPP),
        };
        answer!(reply, allocated, () => reply.ok());
    }

    fn opendir(&self, _: &Request, number: INodeNo, _: fuser::OpenFlags, reply: ReplyOpen) {
        answer!(reply, self.list(number), handle => reply.opened(FileHandle(handle), FopenFlags::empty()));
    }

    fn readdir(
        &self,
        _: &Request,
        _: INodeNo,
        handle: FileHandle,
        offset: u64,
        mut reply: ReplyDirectory,
    ) {
        let nodes = self.nodes.lock();
        let listing = nodes.listings.get(&handle.0).into_iter().flatten();
        for (index, entry) in listing.enumerate().skip(offset as usize) {
            let kind = match entry.is_dir {
                true => FileType::Directory,
                false => FileType::RegularFile,
            };
            // Nobody here asks a listing for numbers; they only must not be 0.
            if reply.add(INodeNo::ROOT, index as u64 + 1, kind, &entry.name) {
                break;
            }
        }
        reply.ok();
    }

    fn releasedir(
        &self,
        _: &Request,
        _: INodeNo,
        handle: FileHandle,
        _: fuser::OpenFlags,
        reply: ReplyEmpty,
    ) {
        self.nodes.lock().listings.remove(&handle.0);
        reply.ok();
    }

    fn statfs(&self, _: &Request, _: INodeNo, reply: ReplyStatfs) {
        let blocks = |bytes: u64| bytes / u64::from(BLOCK_BYTES);
        let space = self.fs.space(Path::new("/"));
        answer!(reply, space, space => {
            let (total, free) = (blocks(space.total), blocks(space.free));
            reply.statfs(total, free, free, 1 << 30, 1 << 30, BLOCK_BYTES, 255, BLOCK_BYTES);
        });
    }
}
