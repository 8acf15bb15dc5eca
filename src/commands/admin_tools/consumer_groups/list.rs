//! `--list`: the ids of all groups, or a table with their types and states.

use super::failure::Failure;
use super::groups::{GROUP_TYPES, STATES, list_groups};
use super::json;
use crate::json_output;
use barnabas_admin::Admin;
use barnabas_admin::groups::{GroupFilter, ListedGroup};
use barnabas_tool_support::exception::{EXECUTION_EXCEPTION, Exception};
use barnabas_tool_support::options::Options;
use barnabas_tool_support::output::Width::{Fit, Fixed};
use barnabas_tool_support::output::{print_single_line, print_table, shown_cell};

/// The minimum width of the column of group ids, and the space that follows the longest id.
const ID_WIDTH_MIN: usize = 15;
const ID_SPACE: usize = 10;

pub(super) async fn list(admin: &mut Admin, options: &Options) -> Result<(), Failure> {
    let has_type = options.has("type");
    let has_state = options.has("state");
    if !has_type && !has_state && !json_output::is_wanted() {
        for id in group_ids(admin).await? {
            print_single_line(id);
        }
        return Ok(());
    }
    let types = parse_filter(options.value("type"), "types", &GROUP_TYPES)?;
    let states = parse_filter(options.value("state"), "state", &STATES)?;
    let types = if has_type || has_state {
        types
    } else {
        GROUP_TYPES.to_vec()
    };
    let groups = list_groups(admin, &states, &types).await;
    let groups = groups.map_err(|error| error.wrap(EXECUTION_EXCEPTION))?;
    if json_output::is_wanted() {
        json::print_list(&groups);
        return Ok(());
    }
    let cells = |id: &str, kind: &str, state: &str| {
        let cells = [(true, id), (has_type, kind), (has_state, state)].into_iter();
        cells
            .filter(|(is_shown, _)| *is_shown)
            .map(|(_, cell)| cell.to_owned())
            .collect()
    };
    let header = cells("GROUP", "TYPE", "STATE");
    let rows = groups
        .iter()
        .map(|group| cells(&group.id, &group.kind, &group.state));
    let ids = groups.iter().map(|group| shown_cell(group.id.clone()));
    let longest = ids.map(|id| id.chars().count()).max();
    let id_width = longest.unwrap_or_default().max(ID_WIDTH_MIN) + ID_SPACE;
    print_table(
        &[Fixed(id_width), Fixed(20), Fixed(20)],
        std::iter::once(header).chain(rows).collect(),
    );
    Ok(())
}

/// The groups of a type, such as `Share`, sorted by id. An empty filter selects all states.
pub(crate) async fn groups_of_type(
    admin: &mut Admin,
    kind: &str,
    states: &[&str],
) -> Result<Vec<ListedGroup>, Exception> {
    let types = &[kind];
    Ok(admin.list_groups(GroupFilter { states, types }).await?)
}

/// Prints the result of `--list` for share groups or streams groups.
pub(crate) fn print_groups_of_type(groups: Vec<ListedGroup>, options: &Options) {
    if json_output::is_wanted() {
        json::print_list(&groups);
    } else if options.has("state") {
        let mut rows = vec![vec!["GROUP".to_owned(), "STATE".to_owned()]];
        rows.extend(groups.into_iter().map(|it| vec![it.id, it.state]));
        print_table(&[Fit(15), Fixed(0)], rows);
    } else {
        groups.iter().for_each(|it| print_single_line(&it.id));
    }
}

/// The ids of all groups of consumers.
pub(super) async fn group_ids(admin: &mut Admin) -> Result<Vec<String>, Exception> {
    let groups = list_groups(admin, &[], &GROUP_TYPES).await;
    let groups = groups.map_err(|error| {
        let cause = error.wrap(EXECUTION_EXCEPTION);
        cause.wrap("java.lang.RuntimeException")
    })?;
    Ok(groups.into_iter().map(|group| group.id).collect())
}

/// Parses a comma-separated list of names from `valid`, ignoring case. An empty result selects
/// everything. `subject` names the list in the error message.
pub(crate) fn parse_filter(
    list: Option<&str>,
    subject: &str,
    valid: &[&'static str],
) -> Result<Vec<&'static str>, Failure> {
    let Some(list) = list.filter(|list| !list.is_empty()) else {
        return Ok(Vec::new());
    };
    let parse = |name: &str| {
        let mut known = valid.iter().copied();
        known.find(|known| known.eq_ignore_ascii_case(name.trim()))
    };
    let parsed: Option<Vec<&str>> = list.split(',').map(parse).collect();
    parsed.ok_or_else(|| {
        Failure::Usage(format!(
            "Invalid {subject} list '{list}'. Valid {}s are: {}",
            subject.trim_end_matches('s'),
            valid.join(", ")
        ))
    })
}

/// The ids of the groups that `--group` and `--all-groups` select, sorted.
pub(super) async fn selected_groups(
    admin: &mut Admin,
    options: &Options,
) -> Result<Vec<String>, Exception> {
    let mut ids: Vec<String> = if options.has("all-groups") {
        group_ids(admin).await?
    } else {
        options.values("group").map(str::to_owned).collect()
    };
    ids.sort();
    ids.dedup();
    Ok(ids)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn filters_ignore_case_and_refuse_unknown_names() {
        let parse = |list| parse_filter(list, "state", &STATES);
        assert_eq!(parse(Some("empty, STABLE")).unwrap(), ["Empty", "Stable"]);
        assert!(parse(None).unwrap().is_empty());
        let Err(Failure::Usage(message)) = parse(Some("Empty,bogus")) else {
            panic!("the name is unknown");
        };
        let start = "Invalid state list 'Empty,bogus'. Valid states are: Dead, ";
        assert!(message.starts_with(start), "{message}");
    }
}
