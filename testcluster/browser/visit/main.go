// Command visit simulates a user in a browser. It repeatedly opens a page, submits its form, and checks
// that the next page shows the submitted text. It retries one second after an error page, and gives up on a
// hung page after ten seconds.
//
//	visit URL DURATION
//
// It prints "begun" after the first successful visit. On SIGUSR1 it resets its counters and runs for
// DURATION. It then prints the number of visits, error pages and hung pages, and the longest time without a
// successful visit.
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"github.com/chromedp/chromedp"
)

const (
	visitTimeout = 10 * time.Second // how long the user waits for one visit
	startTimeout = 5 * time.Minute  // how long to wait for the browser to start, and then for SIGUSR1
)

var errHangs = errors.New("the page hangs")

func main() {
	if err := run(os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "visit:", err)
		os.Exit(1)
	}
}

func run(args []string) error {
	if len(args) != 2 {
		return errors.New("want URL DURATION")
	}
	length, err := time.ParseDuration(args[1])
	if err != nil {
		return err
	}
	options := append(chromedp.DefaultExecAllocatorOptions[:], chromedp.ExecPath("/usr/bin/chromium"), chromedp.NoSandbox,
		chromedp.Flag("ignore-certificate-errors", true), chromedp.WSURLReadTimeout(startTimeout))
	ctx, end := chromedp.NewExecAllocator(context.Background(), options...)
	defer end()
	ctx, end = chromedp.NewContext(ctx)
	defer end()
	if err := chromedp.Do(ctx, chromedp.Navigate("about:blank")); err != nil {
		return fmt.Errorf("start the browser: %w", err)
	}
	fmt.Println(visitLoop(ctx, args[0], length))
	return nil
}

// tally counts the outcomes of visits.
type tally struct {
	begin, good           time.Time // When counting started, and when a visit last succeeded.
	visits, errors, hangs int
	longest               time.Duration
}

func (t tally) String() string {
	return fmt.Sprintf("%d visits, %d error pages, %d hung, longest wait %.1f s", t.visits, t.errors, t.hangs,
		max(t.longest, time.Since(t.good)).Seconds())
}

// visitLoop visits url repeatedly. After SIGUSR1 it resets the counters and continues for the given
// duration. Without the signal, it stops after startTimeout.
func visitLoop(ctx context.Context, url string, length time.Duration) tally {
	reset := make(chan os.Signal, 1)
	signal.Notify(reset, syscall.SIGUSR1)
	t, begun := tally{begin: time.Now(), good: time.Now()}, false
	for visit, end := 0, time.Now().Add(startTimeout); time.Now().Before(end); visit++ {
		select {
		case <-reset:
			t, end = tally{begin: time.Now(), good: time.Now()}, time.Now().Add(length)
			fmt.Println("counting")
		default:
		}
		t.visits++
		err := visitOnce(ctx, url, fmt.Sprintf("visit %d of %d.", visit, os.Getpid()))
		if err != nil {
			fmt.Printf("after %.1f s: %v\n", time.Since(t.begin).Seconds(), err)
		}
		switch {
		case errors.Is(err, errHangs):
			t.hangs++
		case err != nil:
			t.errors++
			time.Sleep(time.Second)
		default:
			if !begun {
				begun = true
				fmt.Println("begun")
			}
			t.longest, t.good = max(t.longest, time.Since(t.good)), time.Now()
			time.Sleep(100 * time.Millisecond)
		}
	}
	return t
}

// visitOnce opens the page, submits text in its form, and waits for a page that shows the text.
func visitOnce(ctx context.Context, url, text string) (err error) {
	ctx, cancel := context.WithTimeout(ctx, visitTimeout)
	defer cancel()
	defer func() {
		if err != nil && ctx.Err() != nil {
			err = fmt.Errorf("%w: %w", errHangs, err)
		}
	}()
	if err := chromedp.Do(ctx, chromedp.Navigate(url)); err != nil {
		return fmt.Errorf("open the page: %w", err)
	}
	// Append a marker text to the page before submitting its form. The server's response lacks the marker,
	// which distinguishes it from the old page.
	const sentMark = "form-was-sent"
	const submit = `document.forms.length ? (document.forms[0].elements[0].value = %q, document.body.append(%q),
		document.forms[0].submit(), "") : "no form: " + document.body.innerText`
	instead, err := chromedp.Run(ctx, chromedp.Evaluate[string](fmt.Sprintf(submit, text, sentMark)))
	if err != nil || instead != "" {
		return fmt.Errorf("open the page: %.120q, %v", instead, err)
	}
	for {
		shown, err := chromedp.Run(ctx,
			chromedp.Evaluate[string](`document.readyState + " " + location.href + " " + (document.body ? document.body.innerText : "")`))
		switch {
		case ctx.Err() != nil:
			return errors.New("write: no answer")
		case err != nil: // the browser may still be navigating, so try again
		case strings.HasPrefix(shown, "complete") && strings.Contains(shown, text):
			return nil
		case strings.HasPrefix(shown, "complete") && !strings.Contains(shown, sentMark):
			return fmt.Errorf("write: %.120s", strings.Join(strings.Fields(shown), " "))
		}
		time.Sleep(20 * time.Millisecond)
	}
}
