//! Input of commands: configuration files in all formats, scripts and the terminal.

pub(crate) mod decode;
pub(crate) mod drbd_disk;
pub(crate) mod foreign;
pub(crate) mod random;
pub(crate) mod source;
pub(crate) mod text_file;
mod wishes;
pub(crate) mod xml_file;
