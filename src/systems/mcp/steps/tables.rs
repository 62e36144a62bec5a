//! Steps that compare a Markdown table with a document or with the manifests. Headings and spelling
//! are the team's own.

use crate::{
    manifest::{Place, words},
    scenario::{
        runbook::{Document, Row, Table},
        steps::{Failure, Step, World, phrase::rows},
    },
};
use cucumber::{gherkin, then};
use std::collections::{BTreeMap, BTreeSet};

const DATABASE: &str = "Redis DB";
const PORT: &str = "Port";
/// Words of a row that only reserves a number.
const UNASSIGNED: [&str; 9] =
    ["available", "free", "unused", "next", "new", "reserved", "future", "tbd", "unassigned"];

/// The number in a cell such as `3` or `DB 3`.
fn number(cell: &str) -> Option<u64> {
    cell.split(|letter: char| !letter.is_ascii_digit()).find_map(|digits| digits.parse().ok())
}

/// The column with this heading. Database numbers and ports are recognised under other headings
/// too.
fn column(table: &Table, heading: &str) -> Option<usize> {
    let (names, range): (&[&str], _) = match heading {
        DATABASE => (&["db", "database"], 0..80),
        PORT => (&["port"], 80..65536),
        _ => return table.header.iter().position(|cell| words(cell) == words(heading)),
    };
    let fits = |index: &usize| {
        let numbers: BTreeSet<u64> =
            table.rows.iter().filter_map(|row| number(row.cell(*index))).collect();
        !numbers.is_empty()
            && numbers.iter().all(|number| range.contains(number) && *number != 6379)
    };
    let is_named = |index: &usize| {
        words(&table.header[*index]).iter().any(|word| names.contains(&word.as_str()))
    };
    let fitting: Vec<usize> = (0..table.header.len()).filter(fits).collect();
    table
        .column(heading)
        .or(fitting.iter().copied().find(is_named))
        .or(fitting.first().copied().filter(|_| fitting.len() == 1))
}

/// The row with the shortest cell that contains the name: `minio` is found in `mcp-minio-server`
/// and in `MinIO`.
fn row<'a>(table: &'a Table, heading: &str, name: &str) -> Option<&'a Row> {
    let exact = table
        .column(heading)
        .and_then(|index| table.rows.iter().find(|row| row.cell(index) == name));
    let name = words(name).concat();
    let cells = table
        .rows
        .iter()
        .flat_map(|row| row.cells.iter().map(move |cell| (words(cell).concat(), row)));
    let similar = cells
        .filter(|(cell, _)| number(&name).is_none() && cell.contains(&name))
        .min_by_key(|(cell, _)| cell.len());
    exact.or(similar.map(|(_, row)| row))
}

/// Compares the page's best-fitting table with the expected one, whose first column names the rows.
/// Returns the columns that it lacks.
fn compare(page: &Document, expected: &[Vec<String>]) -> Step<Vec<String>> {
    let [header, expected @ ..] = expected else {
        return Err(Failure::broken("the step needs a table"));
    };
    let columns = |table: &Table| {
        header[1..].iter().filter(|heading| column(table, heading).is_some()).count()
    };
    let matches = |table: &Table| {
        expected.iter().filter(|cells| row(table, &header[0], &cells[0]).is_some()).count()
    };
    // A page about database numbers need not list ports.
    let is_complete = |table: &&Table| {
        header[1..]
            .iter()
            .all(|heading| column(table, heading).is_some() || heading == PORT && header.len() > 2)
    };
    let candidates = page
        .tables
        .iter()
        .filter(is_complete)
        .filter(|table| matches(table) > 0 || table.column(&header[0]).is_some());
    let Some(table) =
        candidates.min_by_key(|table| std::cmp::Reverse((columns(table), matches(table))))
    else {
        return Err(Failure::skipped(format!(
            "{} has no table with columns like {}",
            page.file.display(),
            header.join(", ")
        )));
    };
    let mut failures = Vec::new();
    for cells in expected {
        let Some(found) = row(table, &header[0], &cells[0]) else {
            // Nor need it list a server without a database.
            if header
                .iter()
                .zip(cells)
                .any(|(heading, cell)| heading == DATABASE && number(cell).is_none())
            {
                continue;
            }
            let failure = Failure::violated_at(
                table.place.clone(),
                format!("the table has no row for {}", cells[0]),
            );
            failures.push(failure.fixed_by(format!("Add the row `{}`.", cells.join(" | "))));
            continue;
        };
        for (heading, expected) in header.iter().zip(cells).skip(1) {
            let Some(says) = column(table, heading).map(|index| found.cell(index)) else {
                continue;
            };
            let is_same = if [DATABASE, PORT].contains(&heading.as_str()) {
                number(says) == number(expected)
            } else {
                says == expected
            };
            if !is_same {
                let text = format!(
                    "the table says {says} under {heading} for {} where the document says \
                     {expected}",
                    cells[0]
                );
                let change = format!("Write {expected} under {heading} for {}.", cells[0]);
                failures.push(Failure::violated_at(found.place.clone(), text).fixed_by(change));
            }
        }
    }
    for index in header.iter().filter_map(|heading| column(table, heading)) {
        let mut seen: BTreeMap<&str, &Row> = BTreeMap::new();
        for row in table
            .rows
            .iter()
            .filter(|row| number(row.cell(index)).is_some() || table.header[index] == header[0])
        {
            if let Some(other) = seen.insert(row.cell(index), row) {
                let text = format!(
                    "the table says {} a second time, after {}",
                    row.cell(index),
                    other.place
                );
                failures.push(
                    Failure::violated_at(row.place.clone(), text)
                        .titled(&format!("the table has {} in two rows", row.cell(index)))
                        .fixed_by(format!("Let only one row have {}.", row.cell(index))),
                );
            }
        }
    }
    Failure::all(failures)?;
    Ok(header[1..].iter().filter(|heading| column(table, heading).is_none()).cloned().collect())
}

/// The number that the page calls the next available, and its line.
fn stated_next(text: &str) -> Option<(u64, u64)> {
    text.lines().zip(1..).find_map(|(line, number)| {
        let words = words(line);
        let start = words.windows(2).position(|pair| {
            pair[0] == "next" && ["available", "free", "unused"].contains(&pair[1].as_str())
        })?;
        let is_filler = |word: &&String| {
            ["redis", "db", "database", "number", "index", "is", "currently"]
                .contains(&word.as_str())
        };
        let mut rest = words[start + 2..].iter().skip_while(is_filler);
        let next = rest.next()?.trim_start_matches("db").parse().ok()?;
        // `(0-15)` is a range.
        rest.next().is_none_or(|word| word.parse::<u64>().is_err()).then_some((next, number))
    })
}

/// The database that a reader of the page would take next. Neither the page nor a server may have
/// it.
async fn next_database(world: &mut World, name: &str) -> Step<(u64, Place)> {
    let (path, text) = world.stage.tree_file(name).await?;
    let page = Document::parse(&text, &path);
    let table = page.tables.iter().find_map(|table| Some((table, column(table, DATABASE)?)));
    let is_assigned = |row: &&Row| {
        !words(&row.cells.join(" ")).iter().any(|word| UNASSIGNED.contains(&word.as_str()))
    };
    let listed: Vec<u64> = table
        .iter()
        .flat_map(|(table, index)| {
            table.rows.iter().filter(is_assigned).filter_map(|row| number(row.cell(*index)))
        })
        .collect();
    let (next, place) = match (stated_next(&text), table) {
        (Some((next, line)), _) => (next, Place { line, ..Place::of_file(&path) }),
        (None, Some((table, _))) => {
            (listed.iter().max().map_or(0, |last| last + 1), table.place.clone())
        }
        (None, None) => {
            return Err(Failure::skipped(format!(
                "{} has no table of database numbers",
                path.display()
            )));
        }
    };
    let user = world
        .stage
        .databases()?
        .into_iter()
        .find(|server| server.database == Some(next))
        .map(|server| server.workload.key().to_string());
    match user.or_else(|| listed.contains(&next).then(|| "a row of the table".to_owned())) {
        Some(user) => Err(Failure::violated_at(
            place,
            format!("by this page the next available database is {next}, but {user} has it"),
        )),
        None => Ok((next, place)),
    }
}

/// Compares a table in this Markdown file, which belongs to the manifests, with the table below the
/// step.
#[then(expr = "the table in {string} reads")]
async fn the_table_reads(world: &mut World, step: &gherkin::Step, name: String) -> Step {
    let (path, text) = world.stage.tree_file(&name).await?;
    for heading in compare(&Document::parse(&text, &path), &rows(step)?)? {
        world.stage.note(format!("the table in {name} has no column like {heading}"));
    }
    Ok(())
}

/// No server may use the database that this Markdown file calls the next available, or else the one
/// after its table's last. Fix: Name a number in {1} that no server uses.
#[then(expr = "the next available database in {string} is not in use")]
async fn the_next_available_is_not_in_use(world: &mut World, name: String) -> Step {
    next_database(world, &name).await.map(drop)
}

/// This Markdown file must name this number as the next free database, and no server may use it
/// yet. Fix: Name {2} as the next database in {1}.
#[then(expr = "the next available database in {string} is {int}")]
async fn the_next_available_is(world: &mut World, name: String, expected: u64) -> Step {
    match next_database(world, &name).await? {
        (next, _) if next == expected => Ok(()),
        (next, place) => Err(Failure::violated_at(
            place,
            format!("the next is said to be {next}, where the document says {expected}"),
        )
        .titled(&format!("the page names {next} as the next free database, expected {expected}"))),
    }
}

/// The database numbers and ports in this Markdown file must agree with the manifests of every
/// server.
#[then(expr = "the table in {string} matches the manifests of each server")]
async fn the_table_matches_the_manifests(world: &mut World, name: String) -> Step {
    let (path, text) = world.stage.tree_file(&name).await?;
    let page = Document::parse(&text, &path);
    let Some((table, database, port)) = page
        .tables
        .iter()
        .find_map(|table| Some((table, column(table, DATABASE)?, column(table, PORT)?)))
    else {
        return Err(Failure::skipped(format!(
            "{} has no table with database numbers and ports",
            path.display()
        )));
    };
    let mut failures = Vec::new();
    for server in world.stage.databases()? {
        let Some(used) = server.database else { continue };
        let workload = server.workload.key();
        let failure = match table
            .rows
            .iter()
            .find(|row| number(row.cell(port)).is_some_and(|port| server.ports.contains(&port)))
        {
            Some(row) if number(row.cell(database)) == Some(used) => continue,
            Some(row) => {
                let seen = format!(
                    "{workload} uses database {used}, where {} says {}",
                    row.place,
                    row.cell(database)
                );
                Failure::violated_at(server.place, seen)
                    .titled(&format!(
                        "{} uses database {used}, and the table of databases gives it another",
                        workload.name
                    ))
                    .fixed_by(format!("Write database {used} into the row of {}.", workload.name))
            }
            None => {
                let seen = format!("{name} has no row for {workload}, which uses database {used}");
                Failure::violated_at(world.stage.original_place(table.place.clone()), seen)
                    .titled(&format!("the table of databases has no row for {}", workload.name))
                    .fixed_by(format!("Add a row for {} to {name}.", workload.name))
            }
        };
        failures.push(failure);
    }
    Failure::all(failures)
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
        let table =
            [["Server", DATABASE, PORT], ["minio", "1", "8002"], ["calculator", "N/A", "8000"]];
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
        assert_eq!(stated_next(text).map(|(next, _)| next), expected);
    }
}
