// Package pty gives a less privileged command a pseudoterminal in place of the caller's terminal.
//
// A process that shares a terminal can put text into its input (TIOCSTI), which the caller's shell then runs, and can leave a
// daemon behind that reads later keystrokes. So the command gets its own session and an inner terminal, and this process relays
// between that and the outer one. Streams that are not terminals pass unchanged.
//
// To relay keystrokes, this process takes the keyboard: it puts the outer terminal into raw mode, so that the inner one does all
// echoing, editing and signaling. If all three standard streams are terminals, it does so immediately. Otherwise another program
// may need the keyboard, such as a pager in the same pipeline, and the relay waits until the command wants input. A background
// job never takes the keyboard.
//
// Ctrl-Z suspends the command and the caller's job, unless the command has disabled that key or runs a job of its own. A program
// that reads the key and suspends itself, as editors do, continues immediately, because its session has no shell to resume it.
package pty
