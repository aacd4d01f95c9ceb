//! From a configuration file to [`Options`].

use std::path::Path;

use crate::options::Options;
use crate::read::Reader;
use crate::{Problem, Problems, Source, table};

impl Options {
    /// Reads a configuration file, without flags.
    pub fn read(path: &Path, source: &Source<'_>) -> Result<Options, Problems> {
        Options::default().read_into(path, source)
    }

    /// Lays what the file says over these options.
    pub(crate) fn read_into(
        mut self,
        path: &Path,
        source: &Source<'_>,
    ) -> Result<Options, Problems> {
        let map = crate::parse(path, source)?;
        self.config_file = Some(path.to_path_buf());
        self.config_digest = map.digest();
        if map.entries.is_empty() {
            let reason = format!("{}: config has no values or is empty", path.display());
            self.warnings.push(Problem::general(reason));
        }
        let mut reader = Reader::new(source);
        table::read_top_level(&mut reader, &map, &mut self);
        reader.finish(&map, self)
    }
}
