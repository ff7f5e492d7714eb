// Command blog is an app whose table has the fields of its struct.
package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/locuskv/locus/txn"
	"github.com/locuskv/locus/udf/guest/app"
)

type Post struct {
	ID    int       `json:"id,omitempty"`
	Title string    `json:"title"`
	Slug  string    `json:"slug,omitempty"`
	Tags  []string  `json:"tags"`
	At    time.Time `json:"at,omitzero"`
}

var (
	posts = app.NewTable[Post]("posts", app.Definition{
		Key: []string{"id"},
		Indexes: []app.Index{
			{Name: "bySlug", Fields: []string{"slug"}, Unique: true, Sparse: true},
			{Name: "byTag", Fields: []string{"tags"}},
		},
	})
	drafts = app.NewTable[Post]("drafts", app.Definition{Key: []string{"id"}, TTL: "per-record"})
	mail   = app.NewQueue[string]("mail")
)

func init() {
	app.Procedure("put", app.Options{}, func(_ context.Context, tx txn.Tx, p Post) (any, error) {
		if err := posts.Put(tx, p); err != nil {
			return nil, fmt.Errorf("put: %w", err)
		}
		return nil, nil
	})
	app.Procedure("refusal", app.Options{}, func(_ context.Context, tx txn.Tx, p Post) (*app.Refusal, error) {
		refusal, _ := errors.AsType[*app.Refusal](posts.Insert(tx, p))
		return refusal, nil
	})
	app.View("bySlug", app.Options{}, func(_ context.Context, tx txn.Reader, slug string) ([]*Post, error) {
		one, err1 := posts.GetBy(tx, "bySlug", slug)
		many, err2 := posts.GetManyBy(tx, "bySlug", []any{"none"}, []any{slug})
		return append(many, one), errors.Join(err1, err2)
	})
	app.View("all", app.Options{}, func(_ context.Context, tx txn.Reader, q app.Query) ([]Post, error) {
		return posts.All(tx, q)
	})
	app.Procedure("notify", app.Options{}, func(_ context.Context, tx txn.Tx, text string) (string, error) {
		return mail.EnqueueWithID(tx, text, 0)
	})
	app.Procedure("remind", app.Options{}, func(_ context.Context, tx txn.Tx, text string) (string, error) {
		return app.LaterWithID(tx, "notify", text, time.Hour)
	})
	app.Procedure("cancel", app.Options{}, func(_ context.Context, tx txn.Tx, id string) (any, error) {
		return nil, app.Cancel(tx, id)
	})

	app.Migration("leave", posts, func(context.Context, txn.Tx, Post) error { return nil })

	app.Migration("tag", posts, func(_ context.Context, tx txn.Tx, p Post) error {
		p.Tags = []string{"old"}
		return posts.Put(tx, p)
	})

	type oldPost struct {
		Post
		Name string `json:"name"`
	}
	app.Migration("rename", posts, func(_ context.Context, tx txn.Tx, old oldPost) error {
		old.Title = old.Name
		return posts.Put(tx, old.Post)
	})

	app.Migration("move", drafts, func(_ context.Context, tx txn.Tx, p Post) error {
		if err := posts.Insert(tx, p); err != nil {
			return err
		}
		_, err := drafts.Delete(tx, p.ID)
		return err
	})
}

func main() {}
