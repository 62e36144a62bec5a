//! Steps that check the Markdown table in which a team lists the databases and ports of its MCP
//! (Model Context Protocol) servers. The "page" is the team's Markdown file. In messages, "the
//! document" is the system's design document, from which the scenarios take their expected values.
//!
//! The page's table is compared with the table below a step of the scenario, or with the manifests.
//! Teams choose their own headings and spelling, so columns and rows are matched loosely. `words`
//! splits a text into lower-case words for that.

use crate::mcp::workloads::{ConfiguredServer, configured_servers};
use cucumber::{gherkin, then};
use redis_conformance_manifest::{Place, words};
use redis_conformance_runbook::{Document, Row, Table};
use redis_conformance_scenario::steps::{Failure, StepResult, World, phrase::table_rows};
use std::{cmp::Reverse, collections::BTreeMap, ops::Range};

/// The heading of the column with database numbers, as scenarios write it.
const DATABASE_HEADING: &str = "Redis DB";
/// The heading of the column with ports, as scenarios write it.
const PORT_HEADING: &str = "Port";

/// The numbers in a cell that may be database numbers.
const DATABASE_NUMBERS: Range<u64> = 0..80;
/// The numbers in a cell that may be ports.
const PORT_NUMBERS: Range<u64> = 80..65536;
/// A column with this number lists the port of Redis, not that of a server.
const REDIS_PORT: u64 = 6379;

/// A row with one of these words only reserves a database number, and assigns it to no server.
const UNASSIGNED_WORDS: [&str; 9] =
    ["available", "free", "unused", "next", "new", "reserved", "future", "tbd", "unassigned"];

/// Returns the first number in a cell such as `3` or `DB 3`.
fn number_in(cell: &str) -> Option<u64> {
    cell.split(|letter: char| !letter.is_ascii_digit()).find_map(|digits| digits.parse().ok())
}

fn has_word(text: &str, wanted: &[&str]) -> bool {
    words(text).iter().any(|word| wanted.contains(&word.as_str()))
}

/// Returns the index of the column with this heading. Database numbers and ports are recognised
/// under other headings too.
fn find_column(table: &Table, heading: &str) -> Option<usize> {
    let (keywords, range): (&[&str], Range<u64>) = match heading {
        DATABASE_HEADING => (&["db", "database"], DATABASE_NUMBERS),
        PORT_HEADING => (&["port"], PORT_NUMBERS),
        _ => return table.header.iter().position(|cell| words(cell) == words(heading)),
    };
    if let Some(exact) = table.column(heading) {
        return Some(exact);
    }

    // Among the columns with plausible numbers, take the only one, or the first with a keyword.
    let candidates: Vec<usize> =
        (0..table.header.len()).filter(|index| has_numbers_in(table, *index, &range)).collect();
    if let [only] = candidates[..] {
        return Some(only);
    }
    candidates.into_iter().find(|index| has_word(&table.header[*index], keywords))
}

/// Whether the column has numbers, and all of them are in the range and are not Redis' port.
fn has_numbers_in(table: &Table, column: usize, range: &Range<u64>) -> bool {
    let numbers: Vec<u64> =
        table.rows.iter().filter_map(|row| number_in(row.cell(column))).collect();
    !numbers.is_empty()
        && numbers.iter().all(|number| range.contains(number) && *number != REDIS_PORT)
}

/// Returns the row that has exactly this name under the heading, or else the row with the shortest
/// cell that contains the name: `minio` is found in `mcp-minio-server` and in `MinIO`.
fn find_row<'a>(table: &'a Table, heading: &str, name: &str) -> Option<&'a Row> {
    if let Some(column) = table.column(heading)
        && let Some(row) = table.rows.iter().find(|row| row.cell(column) == name)
    {
        return Some(row);
    }

    // A name with a number in it must match exactly. Otherwise `1` would be found in `8001`.
    let name = words(name).concat();
    if number_in(&name).is_some() {
        return None;
    }

    let mut similar = Vec::new();
    for row in &table.rows {
        for cell in &row.cells {
            let cell = words(cell).concat();
            if cell.contains(&name) {
                similar.push((cell.len(), row));
            }
        }
    }
    similar.into_iter().min_by_key(|(length, _)| *length).map(|(_, row)| row)
}

/// The table below a step. Its first column names the rows, and the other columns hold values.
struct ExpectedTable<'a> {
    header: &'a [String],
    rows: &'a [Vec<String>],
}

impl ExpectedTable<'_> {
    fn name_heading(&self) -> &str {
        &self.header[0]
    }

    fn value_headings(&self) -> &[String] {
        &self.header[1..]
    }

    /// Returns the page's table that has the most expected columns, and then the most expected
    /// rows. The first wins a tie.
    fn best_match<'page>(&self, page: &'page Document) -> Option<&'page Table> {
        // Fewer missing columns rank first. `Reverse` makes more rows rank first.
        page.tables.iter().filter(|table| self.resembles(table)).min_by_key(|table| {
            (self.missing_columns(table).len(), Reverse(self.count_rows(table)))
        })
    }

    /// Whether the table is similar enough to be the expected one.
    fn resembles(&self, table: &Table) -> bool {
        // A page about database numbers need not list ports. So the port is optional if the step
        // expects another column besides the names and the port.
        let port_is_optional = self.header.len() > 2;
        let has_columns = self
            .missing_columns(table)
            .iter()
            .all(|heading| port_is_optional && heading == PORT_HEADING);
        let has_names = self.count_rows(table) > 0 || table.column(self.name_heading()).is_some();
        has_columns && has_names
    }

    /// Returns the headings of the expected values for which the table has no column.
    fn missing_columns(&self, table: &Table) -> Vec<String> {
        let headings = self.value_headings().iter();
        headings.filter(|heading| find_column(table, heading).is_none()).cloned().collect()
    }

    /// Counts the expected rows that the table has.
    fn count_rows(&self, table: &Table) -> usize {
        let heading = self.name_heading();
        self.rows.iter().filter(|cells| find_row(table, heading, &cells[0]).is_some()).count()
    }

    /// Returns the failure for an expected row that the table lacks, or `None` if the row is
    /// optional.
    fn missing_row(&self, table: &Table, cells: &[String]) -> Option<Failure> {
        // A page about database numbers need not list a server without a database.
        let mut columns = self.header.iter().zip(cells);
        if columns.any(|(heading, cell)| heading == DATABASE_HEADING && number_in(cell).is_none()) {
            return None;
        }

        let message = format!("the table has no row for {}", cells[0]);
        let failure = Failure::violated_at(table.place.clone(), message);
        Some(failure.fixed_by(format!("Add the row `{}`.", cells.join(" | "))))
    }

    /// Returns a failure for each cell of the table's row that differs from the expected one.
    fn wrong_cells(&self, table: &Table, row: &Row, cells: &[String]) -> Vec<Failure> {
        let name = &cells[0];
        let mut failures = Vec::new();
        for (heading, expected) in self.header.iter().zip(cells).skip(1) {
            let Some(column) = find_column(table, heading) else { continue };
            let actual = row.cell(column);

            let is_same = match heading.as_str() {
                DATABASE_HEADING | PORT_HEADING => number_in(actual) == number_in(expected),
                _ => actual == expected,
            };
            if !is_same {
                let message = format!(
                    "the table says {actual} under {heading} for {name} where the document says \
                     {expected}"
                );
                let fix = format!("Write {expected} under {heading} for {name}.");
                failures.push(Failure::violated_at(row.place.clone(), message).fixed_by(fix));
            }
        }
        failures
    }

    /// Returns a failure for each name or number that is repeated in a column of the table.
    fn duplicates(&self, table: &Table, column: usize) -> Vec<Failure> {
        let is_name_column = table.header[column] == self.name_heading();
        let mut failures = Vec::new();
        let mut rows_by_cell: BTreeMap<&str, &Row> = BTreeMap::new();
        for row in &table.rows {
            let cell = row.cell(column);
            // A cell without a number, such as `none`, may occur in several rows.
            let must_be_unique = is_name_column || number_in(cell).is_some();
            if must_be_unique && let Some(earlier) = rows_by_cell.insert(cell, row) {
                let message =
                    format!("the table says {cell} a second time, after {}", earlier.place);
                let failure = Failure::violated_at(row.place.clone(), message)
                    .titled(&format!("the table has {cell} in two rows"))
                    .fixed_by(format!("Let only one row have {cell}."));
                failures.push(failure);
            }
        }
        failures
    }
}

/// Compares the page's best-fitting table with the table below a step. Returns the headings of the
/// optional columns that the page's table lacks.
fn compare(page: &Document, step_table: &[Vec<String>]) -> StepResult<Vec<String>> {
    let [header, body @ ..] = step_table else {
        return Err(Failure::broken("the step needs a table"));
    };
    let expected = ExpectedTable { header, rows: body };

    let Some(table) = expected.best_match(page) else {
        return Err(Failure::skipped(format!(
            "{} has no table with columns like {}",
            page.file.display(),
            header.join(", ")
        )));
    };

    let mut failures = Vec::new();
    for cells in expected.rows {
        match find_row(table, expected.name_heading(), &cells[0]) {
            Some(row) => failures.extend(expected.wrong_cells(table, row, cells)),
            None => failures.extend(expected.missing_row(table, cells)),
        }
    }
    for column in header.iter().filter_map(|heading| find_column(table, heading)) {
        failures.extend(expected.duplicates(table, column));
    }
    Failure::all(failures)?;

    Ok(expected.missing_columns(table))
}

/// Finds the line in which the page states the next available database. Returns the database number
/// and the line number.
fn stated_next_database(text: &str) -> Option<(u64, u64)> {
    text.lines()
        .zip(1..)
        .find_map(|(line, line_number)| Some((next_database_in_line(line)?, line_number)))
}

/// Returns the number in a line such as "The next free database is 4."
fn next_database_in_line(line: &str) -> Option<u64> {
    const FREE: [&str; 3] = ["available", "free", "unused"];
    const FILLERS: [&str; 7] = ["redis", "db", "database", "number", "index", "is", "currently"];

    let words = words(line);
    let start =
        words.windows(2).position(|pair| pair[0] == "next" && FREE.contains(&pair[1].as_str()))?;
    let following_words = &words[start + 2..];
    let mut rest = following_words.iter().skip_while(|word| FILLERS.contains(&word.as_str()));
    let number: u64 = rest.next()?.trim_start_matches("db").parse().ok()?;

    // In "next free database (0-15)", the two numbers in a row are a range and name no database.
    let is_range = rest.next().is_some_and(|word| word.parse::<u64>().is_ok());
    if is_range { None } else { Some(number) }
}

/// The database that a reader of a page would give to the next server.
struct NextDatabase {
    number: u64,
    /// The line that states the number, or else the table from which it follows.
    place: Place,
}

/// Reads the next available database from a Markdown file beside the manifests. If the file states
/// none, it is the number after the highest in the table. Fails if a server or a row of the table
/// already has that number.
async fn check_next_database(world: &mut World, file_name: &str) -> StepResult<NextDatabase> {
    let (path, text) = world.stage.read_system_file(file_name).await?;
    let page = Document::parse(&text, &path);
    let table = page.tables.iter().find(|table| find_column(table, DATABASE_HEADING).is_some());
    let assigned_numbers = table.map_or_default(assigned_databases);

    let next = if let Some((number, line)) = stated_next_database(&text) {
        NextDatabase { number, place: Place { line, ..Place::of_file(&path) } }
    } else if let Some(table) = table {
        let number = assigned_numbers.iter().max().map_or(0, |highest| highest + 1);
        NextDatabase { number, place: table.place.clone() }
    } else {
        let reason = format!("{} has no table of database numbers", path.display());
        return Err(Failure::skipped(reason));
    };

    // The number is only free if neither a server nor a row of the table has it.
    let servers = configured_servers(&world.stage)?;
    let owner = match servers.iter().find(|server| server.database == Some(next.number)) {
        Some(server) => server.workload.key().to_string(),
        None if assigned_numbers.contains(&next.number) => "a row of the table".to_owned(),
        None => return Ok(next),
    };
    let message =
        format!("by this page the next available database is {}, but {owner} has it", next.number);
    Err(Failure::violated_at(next.place, message))
}

/// Returns the database numbers in the table, without those that are only reserved.
fn assigned_databases(table: &Table) -> Vec<u64> {
    let Some(column) = find_column(table, DATABASE_HEADING) else { return Vec::new() };
    table
        .rows
        .iter()
        .filter(|row| !has_word(&row.cells.join(" "), &UNASSIGNED_WORDS))
        .filter_map(|row| number_in(row.cell(column)))
        .collect()
}

/// Compares a table in this Markdown file, which belongs to the manifests, with the table below the
/// step.
#[then(expr = "the table in {string} reads")]
async fn the_table_reads(world: &mut World, step: &gherkin::Step, file_name: String) -> StepResult {
    let (path, text) = world.stage.read_system_file(&file_name).await?;
    let page = Document::parse(&text, &path);
    let missing_columns = compare(&page, &table_rows(step)?)?;
    for heading in missing_columns {
        world.stage.note(format!("the table in {file_name} has no column like {heading}"));
    }
    Ok(())
}

/// No server may use the database that this Markdown file calls the next available, or else the one
/// after its table's last. Fix: Name a number in {1} that no server uses.
#[then(expr = "the next available database in {string} is not in use")]
async fn the_next_available_is_not_in_use(world: &mut World, file_name: String) -> StepResult {
    check_next_database(world, &file_name).await.map(drop)
}

/// This Markdown file must name this number as the next free database, and no server may use it
/// yet. Fix: Name {2} as the next database in {1}.
#[then(expr = "the next available database in {string} is {int}")]
async fn the_next_available_is(world: &mut World, file_name: String, expected: u64) -> StepResult {
    let NextDatabase { number, place } = check_next_database(world, &file_name).await?;
    if number == expected {
        return Ok(());
    }

    let message = format!("the next is said to be {number}, where the document says {expected}");
    let title = format!("the page names {number} as the next free database, expected {expected}");
    Err(Failure::violated_at(place, message).titled(&title))
}

/// The database numbers and ports in this Markdown file must agree with the manifests of every
/// server.
#[then(expr = "the table in {string} matches the manifests of each server")]
async fn the_table_matches_the_manifests(world: &mut World, file_name: String) -> StepResult {
    let (path, text) = world.stage.read_system_file(&file_name).await?;
    let page = Document::parse(&text, &path);
    let Some(server_table) = page.tables.iter().find_map(ServerTable::from_table) else {
        let reason = format!("{} has no table with database numbers and ports", path.display());
        return Err(Failure::skipped(reason));
    };

    let mut failures = Vec::new();
    for server in configured_servers(&world.stage)? {
        let Some(database) = server.database else { continue };
        let key = server.workload.key();
        let server_name = &key.name;

        let Some(row) = server_table.row_for(&server) else {
            // The file may have been read from a copy. The failure must point to the user's file.
            let place = world.stage.original_place(server_table.table.place.clone());
            let message =
                format!("{file_name} has no row for {key}, which uses database {database}");
            let failure = Failure::violated_at(place, message)
                .titled(&format!("the table of databases has no row for {server_name}"))
                .fixed_by(format!("Add a row for {server_name} to {file_name}."));
            failures.push(failure);
            continue;
        };

        let listed_database = row.cell(server_table.database_column);
        if number_in(listed_database) != Some(database) {
            let message = format!(
                "{key} uses database {database}, where {} says {listed_database}",
                row.place
            );
            let title = format!(
                "{server_name} uses database {database}, and the table of databases gives it \
                 another"
            );
            let failure = Failure::violated_at(server.place, message)
                .titled(&title)
                .fixed_by(format!("Write database {database} into the row of {server_name}."));
            failures.push(failure);
        }
    }
    Failure::all(failures)
}

/// A Markdown table that has both database numbers and ports.
struct ServerTable<'a> {
    table: &'a Table,
    database_column: usize,
    port_column: usize,
}

impl<'a> ServerTable<'a> {
    /// Returns `None` if the table lacks one of the two columns.
    fn from_table(table: &'a Table) -> Option<Self> {
        Some(Self {
            table,
            database_column: find_column(table, DATABASE_HEADING)?,
            port_column: find_column(table, PORT_HEADING)?,
        })
    }

    /// Returns the first row that has one of the server's ports.
    fn row_for(&self, server: &ConfiguredServer) -> Option<&'a Row> {
        self.table.rows.iter().find(|row| {
            let port = number_in(row.cell(self.port_column));
            port.is_some_and(|port| server.ports.contains(&port))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rstest::rstest;

    #[rstest]
    #[case::other_headings(
        "Slot|Owner|Listens on\n-|-|-\nDB 1|`mcp-minio-server`|8002\n–|Calculator|8000",
        Ok(0)
    )]
    #[case::numbered_rows(
        "#|Name|Database|Redis port|HTTP port\n-|-|-|-|-\n7|MinIO|1|6379|8002",
        Ok(0)
    )]
    #[case::without_ports("Service|Database\n-|-\nminio|1", Ok(1))]
    #[case::wrong_number("Service|Database\n-|-\nminio|2", Err((true, "says 2 under Redis DB")))]
    #[case::number_given_twice("Service|Database\n-|-\nminio|1\nmail|1", Err((true, "a second time")))]
    #[case::row_missing("Service|Database\n-|-\ncalculator|none\nmail|4", Err((true, "no row for minio")))]
    #[case::every_offender("Service|Database\n-|-\nminio|2\nmail|2", Err((true, "says 1, at a.md:3\nthe table says 2 a second time")))]
    #[case::a_list("* minio: 1", Err((false, "no table")))]
    fn a_table_is_judged_by_its_content(
        #[case] page: &str,
        #[case] expected: Result<usize, (bool, &str)>,
    ) {
        let table = [
            ["Server", DATABASE_HEADING, PORT_HEADING],
            ["minio", "1", "8002"],
            ["calculator", "N/A", "8000"],
        ];
        let page = Document::parse(page, std::path::Path::new("a.md"));
        match (compare(&page, &table.map(|row| row.map(str::to_owned).to_vec())), expected) {
            (Ok(lacking), Ok(count)) => assert_eq!(lacking.len(), count),
            (Err(failure), Err((violated, text))) => {
                assert!(
                    failure.is_violation() == violated && failure.to_string().contains(text),
                    "{failure:?}"
                );
            }
            (result, _) => panic!("{result:?}"),
        }
    }

    #[rstest]
    #[case("**Next available**: DB 3", Some(3))]
    #[case("The next free database is 4.", Some(4))]
    #[case("Take the next available number (0-15)", None)]
    #[case("Write the next available number into k8s/", None)]
    fn the_next_number_is_read_only_where_it_is_stated(
        #[case] text: &str,
        #[case] expected: Option<u64>,
    ) {
        assert_eq!(stated_next_database(text).map(|(next, _)| next), expected);
    }
}
