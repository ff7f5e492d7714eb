// Package parallel runs numbered calls concurrently and waits for them. It has the worker loop of the load generators,
// and quotas of concurrent calls.
// No goroutine outlives the function that started it.
package parallel

import (
	"context"
	"errors"
	"sync"
)

// Step is the next operation of a worker. more reports whether the worker wants another one.
type Step func(ctx context.Context) (more bool, err error)

// Loop runs n workers, each of which calls its step at least once, and again as soon as that has returned. The first
// error cancels the context of all steps and ends the workers, and so does the end of ctx. Loop returns that error, or
// the cause of ctx. It calls newWorker on the worker's goroutine, so the step can keep its state in a closure.
func Loop(ctx context.Context, n int, newWorker func(i int) Step) error {
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	var wg sync.WaitGroup
	for i := range n {
		wg.Go(func() {
			for step := newWorker(i); ; {
				more, err := step(ctx)
				if err != nil {
					fail(err)
				}
				if !more || ctx.Err() != nil {
					return
				}
			}
		})
	}
	wg.Wait()
	return context.Cause(ctx)
}

// Each calls f with the numbers below n, all at once. It returns the first error, which cancels the other calls.
func Each(ctx context.Context, n int, f func(ctx context.Context, i int) error) error {
	return Limited(ctx, n, n, f)
}

// Limited is like Each, but at most atOnce calls are under way.
func Limited(ctx context.Context, n, atOnce int, f func(ctx context.Context, i int) error) (first error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var wg sync.WaitGroup
	var once sync.Once
	slots := make(chan struct{}, atOnce)
	for i := range n {
		slots <- struct{}{}
		wg.Go(func() {
			defer func() { <-slots }()
			if err := f(ctx, i); err != nil {
				once.Do(func() { first = err; cancel(err) })
			}
		})
	}
	wg.Wait()
	return first
}

// All calls f with the numbers below n, all at once. An error does not stop the other calls. All returns the errors
// joined, in the order of their numbers.
func All(n int, f func(i int) error) error {
	errs := make([]error, n)
	var wg sync.WaitGroup
	for i := range n {
		wg.Go(func() { errs[i] = f(i) })
	}
	wg.Wait()
	return errors.Join(errs...)
}
