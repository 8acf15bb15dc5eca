//! Takes the terminal over, draws on it, and restores it on every exit.

use std::io::{self, IsTerminal, Write};

use crossterm::style::{Attribute, Color, Print, SetAttribute, SetForegroundColor};
use crossterm::terminal::{self, Clear, ClearType};
use crossterm::{cursor, execute, queue};

use super::screen::Size;
use super::tables::{Line, Tone};
use barnabas_tool_support::columns::width;

/// The size of a terminal that reports none, such as a serial line.
const DEFAULT_SIZE: Size = Size {
    columns: 80,
    rows: 24,
};

/// The exit code of Rust programs after a panic.
const PANIC_EXIT_CODE: i32 = 101;

/// The terminal in raw mode, on its alternate screen. Dropping it restores the terminal.
pub(super) struct Terminal {
    has_colors: bool,
    size: Size,
    /// The lines on the screen.
    drawn: Vec<Line>,
}

impl Terminal {
    /// Whether the input and the output are a terminal that can move its cursor.
    pub(super) fn is_available() -> bool {
        let is_dumb = std::env::var_os("TERM").is_some_and(|it| it == "dumb");
        io::stdout().is_terminal() && io::stdin().is_terminal() && !is_dumb
    }

    pub(super) fn enter() -> io::Result<Self> {
        terminal::enable_raw_mode()?;
        let print_panic = std::panic::take_hook();
        // The message of a panic would vanish with the alternate screen. The process ends, since
        // after a panic in another thread or task the view would go on drawing.
        std::panic::set_hook(Box::new(move |panic| {
            restore();
            print_panic(panic);
            std::process::exit(PANIC_EXIT_CODE);
        }));
        let entered = Self {
            has_colors: std::env::var_os("NO_COLOR").is_none_or(|it| it.is_empty()),
            size: Size::default(),
            drawn: Vec::new(),
        };
        execute!(
            io::stdout(),
            terminal::EnterAlternateScreen,
            terminal::DisableLineWrap,
            cursor::Hide
        )?;
        Ok(entered)
    }

    /// Reads the size. After a change, the next call of [`Self::draw`] draws all lines.
    pub(super) fn size(&mut self) -> Size {
        let size = match terminal::size() {
            Ok((columns @ 1.., rows @ 1..)) => Size {
                columns: columns.into(),
                rows: rows.into(),
            },
            Ok(_) | Err(_) => DEFAULT_SIZE,
        };
        if std::mem::replace(&mut self.size, size) != size {
            self.forget_screen();
        }
        size
    }

    /// Makes the next call of `draw` redraw every line.
    pub(super) fn forget_screen(&mut self) {
        self.drawn.clear();
    }

    /// Overwrites the lines that have changed. The screen is never cleared, so nothing flickers.
    pub(super) fn draw(&mut self, lines: Vec<Line>) -> io::Result<()> {
        let mut out = Vec::new();
        for (row, line) in (0..=u16::MAX).zip(&lines) {
            if self.drawn.get(usize::from(row)) == Some(line) {
                continue;
            }
            let (attribute, color) = style(line.tone);
            queue!(out, cursor::MoveTo(0, row), SetAttribute(attribute))?;
            if let Some(color) = color.filter(|_| self.has_colors) {
                queue!(out, SetForegroundColor(color))?;
            }
            queue!(out, Print(&line.text), SetAttribute(Attribute::Reset))?;
            // After a full line, the cursor is on the last character, which clearing would erase.
            if width(&line.text) < self.size.columns {
                queue!(out, Clear(ClearType::UntilNewLine))?;
            }
        }
        self.drawn = lines;
        // Always write something, so that a closed terminal is noticed even if no line changed.
        queue!(out, cursor::MoveTo(0, 0))?;
        let mut stdout = io::stdout().lock();
        stdout.write_all(&out)?;
        stdout.flush()
    }
}

impl Drop for Terminal {
    fn drop(&mut self) {
        restore();
    }
}

fn style(tone: Tone) -> (Attribute, Option<Color>) {
    match tone {
        Tone::Plain => (Attribute::Reset, None),
        Tone::Title => (Attribute::Bold, None),
        Tone::Heading => (Attribute::Reverse, None),
        Tone::Good => (Attribute::Reset, Some(Color::DarkGreen)),
        Tone::Warning => (Attribute::Bold, Some(Color::DarkYellow)),
        Tone::Alarm => (Attribute::Bold, Some(Color::DarkRed)),
    }
}

/// Leaves the alternate screen and raw mode, and shows the cursor again.
fn restore() {
    // Both steps fail only if the terminal is gone.
    let _ = execute!(
        io::stdout(),
        cursor::Show,
        terminal::EnableLineWrap,
        terminal::LeaveAlternateScreen
    );
    let _ = terminal::disable_raw_mode();
}
