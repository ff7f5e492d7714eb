package client_test

import (
	"errors"
	"fmt"
	"time"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/locustest"
)

func ExampleAuth() {
	c := must(locustest.Start(ctx, locustest.Permissions())) // TLS, and c.DB is an administrator
	defer c.Close()
	auth := c.DB.Auth()
	read := client.Grant{Permission: client.PermissionRead, Keyspace: "default", Prefix: []byte("eu/")}
	must(auth.CreateUser(ctx, "shop", read))
	token := must(auth.CreateToken(ctx, "shop", time.Hour))

	db := must(client.Open(ctx, client.Options{Addrs: c.Addrs(), TLSFiles: client.TLSFiles{CA: c.CA()}, Token: client.StaticToken(token.Secret)}))
	defer db.Close()
	fmt.Println(must(db.Auth().WhoAmI(ctx)).User.Grants)

	_, err := db.Keyspace("default").Put(ctx, []byte("eu/1"), []byte("paid"))
	if denied, ok := errors.AsType[*client.DeniedError](err); ok {
		fmt.Println(denied.Needs.Command(denied.User))
		must(auth.Grant(ctx, denied.User, denied.Needs))
	}
	must(db.Keyspace("default").Put(ctx, []byte("eu/1"), []byte("paid")))

	must(auth.Revoke(ctx, "shop", read))
	must(auth.RevokeToken(ctx, token.ID))
	_, err = db.Auth().WhoAmI(ctx)
	fmt.Println(errors.As(err, new(*client.AuthenticationError)))
	// Output:
	// [read on prefix "eu/" of keyspace "default"]
	// locus grant write -k default --prefix eu/1 --to shop
	// true
}

func ExampleAuth_Policy() {
	c := must(locustest.Start(ctx, locustest.Permissions()))
	defer c.Close()
	auth := c.DB.Auth()
	must(auth.Disable(ctx))
	must(auth.MergeUsers(ctx, []client.User{{Name: "batch"}, {Name: "intern"}}))
	must(auth.SetLimits(ctx, "batch", client.UserLimits{RequestsPerSecond: 1000}))
	must(auth.RemoveUser(ctx, "intern"))
	must(auth.Enable(ctx, locustest.Admin))

	for _, u := range must(auth.Policy(ctx)).Users {
		fmt.Println(u.Name, u.Grants, u.Limits.RequestsPerSecond)
	}
	// Output:
	// batch [] 1000
	// root [admin on the cluster] 0
}

func ExampleAuth_CreateMonitorToken() {
	c := must(locustest.Start(ctx, locustest.Permissions()))
	defer c.Close()
	token := must(c.DB.Auth().CreateMonitorToken(ctx, locustest.Admin, time.Hour))

	db := must(client.Open(ctx, client.Options{Addrs: c.Addrs(), TLSFiles: client.TLSFiles{CA: c.CA()}, Token: client.StaticToken(token.Secret)}))
	defer db.Close()
	fmt.Println(must(db.Auth().WhoAmI(ctx)).User.Grants)
	_, err := db.Keyspace("default").Get(ctx, []byte("k"))
	fmt.Println(errors.Is(err, client.ErrPermission))
	// Output:
	// [monitor on the cluster]
	// true
}
