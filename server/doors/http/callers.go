package httpdoor

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"strings"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/server/doors"
)

type callerKey struct{}

// CallerOf returns who has made a request. REQUIRES: the request has passed Door.Guard.
func CallerOf(r *http.Request) doors.Caller { return r.Context().Value(callerKey{}).(doors.Caller) }

// Guard returns a handler that serves only the cluster's users.
func (d *Door) Guard(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		d.guard(w, r, func(r *http.Request) error {
			next.ServeHTTP(counting{w, r, d}, r)
			return nil
		})
	})
}

// OnlyAdmin returns a handler that serves only administrators of the cluster. REQUIRES: it is behind Door.Guard.
func OnlyAdmin(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if err := CallerOf(r).RequireAdmin(); err != nil {
			refuse(w, r, CallerOf(r), err)
			return
		}
		next.ServeHTTP(w, r)
	})
}

// guard admits a request, and serves it in a context that has its caller and ends with the caller's permissions.
func (d *Door) guard(w http.ResponseWriter, r *http.Request, serve func(*http.Request) error) {
	caller, err := authenticate(d.o.Client, r)
	if d.o.Observer != nil {
		d.o.Observer.Request(r.Context(), caller)
		if err == nil {
			err = d.o.Observer.Admit(r.Context(), caller)
		}
	}
	switch tokens := d.o.Client.AcceptsTokens(); {
	case tokens && fromOtherSite(r):
		err = errCrossOrigin
	case !tokens && r.TLS == nil && errors.Is(err, client.ErrPermission):
		audit(r, caller, err)
		err = errNoTokens // a challenge would make a browser ask for a token, which can't be valid
	case err == nil:
		err = caller.Admit()
	}
	if err != nil {
		refuse(w, r, caller, err)
		return
	}
	ctx, stop := caller.Watch(context.WithValue(r.Context(), callerKey{}, caller))
	defer stop()
	if err = serve(r.WithContext(ctx)); err == nil {
		return
	}
	revoked := ctx.Err() != nil && r.Context().Err() == nil
	if revoked && (err == errGone || errors.Is(err, context.Canceled) && doors.Code(err) != doors.CodeOutcomeUnknown) {
		err = cmp.Or(caller.Check(), context.Cause(ctx))
	}
	refuse(w, r, caller, err)
}

// refuse answers a request with an error, and audits it if it concerns credentials or permissions.
func refuse(w http.ResponseWriter, r *http.Request, caller doors.Caller, err error) {
	audit(r, caller, err)
	writeError(w, r, err)
}

func audit(r *http.Request, caller doors.Caller, err error) {
	action := "HTTP " + r.Method + " " + r.URL.EscapedPath() // without the query, which has keys
	caller.Refused(action[:min(len(action), 128)], err)
}

var (
	errNoToken  = &client.AuthenticationError{Reason: `the Authorization header has no token: send "Bearer TOKEN", or the token as the password`}
	errNoTokens = &problem{http.StatusForbidden, "certificate_required", `on loopback this port has no TLS, so a request needs a token: ` +
		`run "locus auth enable", or use a client certificate with an --http-listen that is not on loopback`}
)

// unusableToken stands for an Authorization header without a token, and is valid nowhere. Such a request must not fall back
// on its certificate: a gateway that passes on its users' tokens would act as itself.
const unusableToken = "-"

func authenticate(a doors.Authority, r *http.Request) (doors.Caller, error) {
	token := tokenOf(r)
	unusable := token == "" && r.Header.Values("Authorization") != nil
	if unusable {
		token = unusableToken
	}
	caller, err := a.Authenticate(doors.Credentials{Token: token, TLS: r.TLS, Address: r.RemoteAddr})
	if unusable && errors.Is(err, client.ErrPermission) {
		err = errNoToken
	}
	return caller, err
}

// tokenOf returns a bearer token, or the password of Basic authentication, whose user name does not matter.
func tokenOf(r *http.Request) string {
	if scheme, token, _ := strings.Cut(r.Header.Get("Authorization"), " "); strings.EqualFold(scheme, "Bearer") {
		return strings.TrimSpace(token)
	}
	_, password, _ := r.BasicAuth()
	return strings.TrimSpace(password)
}

// userOf returns the user who has made a request; empty while permissions are off.
func (d *Door) userOf(r *http.Request) string {
	if !d.o.Client.AcceptsTokens() {
		return ""
	}
	return CallerOf(r).Name()
}
