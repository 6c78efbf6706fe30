//! Prints reports to standard output, as text or JSON.

use std::fmt::Display;

use anyhow::Result;
use clap::ValueEnum;
use serde::Serialize;

/// The output format.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub enum Format {
    /// Human-readable text.
    #[default]
    Text,
    /// One JSON object; times are in microseconds and sizes in bytes, as the keys indicate.
    Json,
}

/// The output format.
#[derive(Clone, Copy, Debug, clap::Args)]
pub struct OutputArgs {
    /// The output format.
    #[arg(long, short = 'o', value_enum, default_value = "text")]
    pub output: Format,
}

impl OutputArgs {
    /// Prints the report.
    ///
    /// # Errors
    /// It can't be written as JSON.
    pub fn print(self, report: &(impl Display + Serialize)) -> Result<()> {
        match self.output {
            Format::Text => println!("{report}"),
            Format::Json => println!("{}", serde_json::to_string_pretty(report)?),
        }
        Ok(())
    }
}

/// Prints a title, and the head of a Markdown table.
pub(crate) fn print_head(title: &str, columns: &[&str]) {
    println!("{title}\n\n| {} |\n|{}", columns.join(" | "), "---|".repeat(columns.len()));
}
