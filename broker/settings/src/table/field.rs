//! Connects a row with its field of [`Options`].

use crate::options::Options;
use crate::read::{Reader, set};
use crate::value::Entry;

type Read = fn(&mut Reader<'_>, &Entry, &mut Options);

/// The accessors of one field. `field!` writes them.
pub struct Field {
    /// As in the source, such as `logging.debug`.
    #[cfg_attr(
        not(test),
        expect(dead_code, reason = "tests match rows to fields by it")
    )]
    pub path: &'static str,
    pub read: Read,
    pub differs: fn(&Options, &Options) -> bool,
    /// Gives the first options the value of the second.
    pub copy: fn(&mut Options, &Options),
}

impl Field {
    /// For an option that sets the fields of other rows, or none.
    pub const NONE: Field = Field {
        path: "",
        read: |_, _, _| {},
        differs: |_, _| false,
        copy: |_, _| {},
    };

    /// For an option whose reader needs more than its own field.
    pub const fn read_by(self, read: Read) -> Field {
        Field { read, ..self }
    }
}

/// Fills a field if its value can be read. The bound gives a row's closure its argument types.
pub fn fill<'a, T, U: Into<T>>(
    field: &mut T,
    reader: &mut Reader<'a>,
    entry: &Entry,
    read: impl FnOnce(&mut Reader<'a>, &Entry) -> Option<U>,
) {
    set(field, read(reader, entry));
}

/// A [`Field`] from its path and the reader of its value: `field!(logging.debug, Reader::boolean)`.
/// Without a reader, continue with [`Field::read_by`]. A `?` follows a block that is an `Option`.
macro_rules! field {
    ($($path:ident).+) => {
        super::Field {
            path: stringify!($($path).+),
            differs: |old, new| old.$($path).+ != new.$($path).+,
            copy: |to, from| to.$($path).+.clone_from(&from.$($path).+),
            ..super::Field::NONE
        }
    };
    ($($path:ident).+, $read:expr) => {
        field!($($path).+).read_by(|reader, entry, options| {
            super::field::fill(&mut options.$($path).+, reader, entry, $read)
        })
    };
    ($($block:ident).+?.$name:ident, $read:expr) => {
        super::Field {
            path: stringify!($($block).+.$name),
            read: |reader, entry, options| {
                let block = options.$($block).+.get_or_insert_default();
                super::field::fill(&mut block.$name, reader, entry, $read)
            },
            differs: |old, new| {
                let blocks = old.$($block).+.as_ref().zip(new.$($block).+.as_ref());
                blocks.is_some_and(|(old, new)| old.$name != new.$name)
            },
            copy: |to, from| {
                if let (Some(to), Some(from)) = (&mut to.$($block).+, &from.$($block).+) {
                    to.$name.clone_from(&from.$name);
                }
            },
        }
    };
}
