package prompt

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"strings"

	"github.com/peterh/liner"

	"github.com/locuskv/locus/internal/base/mailbox"
)

// ErrAborted reports that the user abandoned a line with Ctrl-C.
var ErrAborted = errors.New("prompt: the line was discarded")

// Input reads the lines of a session. Between two calls of Line, commands may use the terminal.
type Input struct {
	read    func(prompt string) (string, error)
	pending chan line // receives the line of a read that is still under way; nil if there is none
	signals chan os.Signal
	editor  *liner.State
	history *History
	prompts io.Writer // where prompts are written if there is no editor; nil for scripts

	// The terminal's modes for commands and for the editor; nil without an editor.
	usual, editing liner.ModeApplier
}

type line struct {
	text string
	err  error
}

// Completer returns the completions of the word before the cursor, which is at rune pos. A completed line is head, one
// of the completions, and tail.
type Completer = liner.WordCompleter

// NewEditor returns an Input that edits lines on the terminal of the standard input and output. On a terminal without
// editing (TERM=dumb) it reads plain lines. The caller must call Close.
func NewEditor(h *History, complete Completer) *Input {
	usual, err := liner.TerminalMode()
	if err != nil || !liner.TerminalSupported() {
		return NewTyped(os.Stdin, os.Stdout)
	}
	in := &Input{editor: liner.NewLiner(), history: h, usual: usual}
	// The editor writes its prompt before it disables the signal keys. A Ctrl-C between the two would be a signal, which
	// does not end the editor's read, so the keys are disabled in the mode that Line sets before every prompt.
	if err = disableSignalKeys(); err == nil {
		in.editing, err = liner.TerminalMode()
	}
	if err != nil { // the terminal is gone, and reading the first line will fail
		in.editing = usual
	}
	in.editor.SetCtrlCAborts(true)
	in.editor.SetTabCompletionStyle(liner.TabPrints)
	in.editor.SetBeep(false)
	in.editor.SetMultiLineMode(true)
	in.editor.SetWordCompleter(complete)
	for _, text := range h.Lines() {
		in.editor.AppendHistory(text)
	}
	in.read = func(prompt string) (string, error) {
		text, err := in.editor.Prompt(prompt)
		if errors.Is(err, liner.ErrPromptAborted) {
			err = ErrAborted
		}
		return text, err
	}
	in.interruptible()
	return in
}

// NewTyped returns an Input for typed lines without an editor. It writes the prompts to w. The caller must call Close.
func NewTyped(r io.Reader, w io.Writer) *Input {
	in := NewScript(r)
	in.prompts = w
	in.interruptible()
	return in
}

// NewScript returns an Input for a script. It writes no prompts and does not handle interruptions.
func NewScript(r io.Reader) *Input {
	lines := bufio.NewReader(r)
	return &Input{read: func(string) (string, error) {
		text, err := lines.ReadString('\n')
		if text != "" {
			err = nil // the next call returns io.EOF
		}
		return strings.TrimRight(strings.TrimPrefix(text, "\ufeff"), "\r\n"), err // joined files have a byte order mark each
	}}
}

// interruptible keeps SIGINT from ending the process until Close.
func (in *Input) interruptible() {
	in.signals = make(chan os.Signal, 1)
	signal.Notify(in.signals, os.Interrupt)
}

// Line reads a line. It returns io.EOF at the end of the input, and ErrAborted if the user abandoned the line.
func (in *Input) Line(ctx context.Context, prompt string) (string, error) {
	if err := ctx.Err(); err != nil { // a read would outlive this call, and keep its prompt
		return "", err
	}
	mailbox.Clear(in.signals) // a signal for the previous command
	if in.prompts != nil {
		if _, err := io.WriteString(in.prompts, prompt); err != nil {
			return "", err
		}
	}
	if in.pending == nil {
		in.setMode(in.editing)
		in.pending = make(chan line, 1)
		go func(to chan<- line) { // ends with the line or with the process: a read of a terminal can't be cancelled
			text, err := in.read(prompt)
			to <- line{text, err}
		}(in.pending)
	}
	select {
	case l := <-in.pending:
		in.pending = nil
		in.setMode(in.usual)
		return l.text, l.err
	case <-in.signals: // the terminal has dropped the typed text, and the read continues
		if in.prompts != nil {
			_, _ = io.WriteString(in.prompts, "\n") // if this write fails, the next prompt fails too
		}
		return "", ErrAborted
	case <-ctx.Done():
		return "", ctx.Err()
	}
}

func (in *Input) setMode(m liner.ModeApplier) {
	if m != nil {
		_ = m.ApplyMode() // if the terminal is gone, the next read fails
	}
}

// Remember adds a line to the history. If it can't be stored, it is kept for this session only.
func (in *Input) Remember(text string) {
	if in.editor != nil && Kept(text) {
		in.editor.AppendHistory(text)
		_ = in.history.Add(text)
	}
}

// Close restores the terminal.
func (in *Input) Close() error {
	if in.signals != nil {
		signal.Stop(in.signals)
	}
	if in.editor == nil {
		return nil
	}
	if err := in.editor.Close(); err != nil {
		return fmt.Errorf("prompt: restoring the terminal: %w", err)
	}
	return nil
}
