//! The state of the live view that key presses change: the table, its order and its scrolling.

use crossterm::event::{KeyCode, KeyEvent, KeyModifiers};

use super::tables::{Selection, Sort};

/// The number of tables: partitions, topics, groups and problems.
const TABLES: usize = 4;

#[derive(Clone, Copy, Debug)]
pub(super) struct Controls {
    pub(super) selection: Selection,
    /// The table that fills the screen; `None` while all are shown.
    pub(super) table: Option<usize>,
    /// The index of the first visible row of that table. It is clamped when the table is drawn.
    pub(super) scroll: usize,
}

/// How far a table can be scrolled on the present screen.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Scrolling {
    /// The number of rows that fit on the screen.
    pub(super) page: usize,
    /// The highest useful value of `Controls::scroll`, which shows the last page.
    pub(super) end: usize,
}

/// An action that a key press requires of the caller.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Request {
    Quit,
    Repaint,
}

impl Controls {
    pub(super) fn new(selection: Selection) -> Self {
        Self {
            selection,
            table: None,
            scroll: 0,
        }
    }

    /// Applies a key press, and returns the action that the caller must take, if any.
    pub(super) fn press(&mut self, key: KeyEvent, scrolling: Scrolling) -> Option<Request> {
        let has_control = key.modifiers.contains(KeyModifiers::CONTROL);
        let row = self.scroll.min(scrolling.end);
        let page = self.table.map_or(0, |table| table + 1);
        match (key.code, has_control) {
            (KeyCode::Char('q' | 'Q') | KeyCode::Esc, _) | (KeyCode::Char('c'), true) => {
                return Some(Request::Quit);
            }
            (KeyCode::Char('l'), true) => return Some(Request::Repaint),
            (KeyCode::Tab | KeyCode::Right, _) => self.turn_to(page + 1),
            // There are `TABLES + 1` pages in a cycle, so adding `TABLES` goes back by one.
            (KeyCode::BackTab | KeyCode::Left, _) => self.turn_to(page + TABLES),
            (KeyCode::Char(digit @ '0'..='4'), false) => {
                self.turn_to(digit as usize - '0' as usize)
            }
            (KeyCode::Char('s'), false) => {
                self.selection.sort = next_sort(self.selection.sort);
                self.scroll = 0;
            }
            (KeyCode::Char('i'), false) => self.selection.has_internal_topics ^= true,
            (KeyCode::Down | KeyCode::Char('j'), _) => self.scroll = row + 1,
            (KeyCode::Up | KeyCode::Char('k'), _) => self.scroll = row.saturating_sub(1),
            (KeyCode::PageDown | KeyCode::Char(' '), _) => self.scroll = row + scrolling.page,
            (KeyCode::PageUp, _) => self.scroll = row.saturating_sub(scrolling.page),
            (KeyCode::Home, _) => self.scroll = 0,
            (KeyCode::End, _) => self.scroll = usize::MAX,
            _ => {}
        }
        None
    }

    /// Page 0 has all tables, and each further page one of them.
    fn turn_to(&mut self, page: usize) {
        self.table = (page % (TABLES + 1)).checked_sub(1);
        self.scroll = 0;
    }
}

fn next_sort(sort: Sort) -> Sort {
    match sort {
        Sort::Records => Sort::Bytes,
        Sort::Bytes => Sort::Size,
        Sort::Size => Sort::Name,
        Sort::Name => Sort::Records,
    }
}
