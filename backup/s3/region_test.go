package s3

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"
)

// amazon is a local server with a bucket in one region. As a transport, it records the host of each request, and sends
// the request to the local server instead.
type amazon struct {
	region string
	local  *url.URL
	next   http.RoundTripper

	mu    sync.Mutex
	hosts []string
}

// openAtAmazon opens a bucket that is in a region. Its requests still pass the check that confines them to loopback.
func openAtAmazon(t *testing.T, region, config string, variables ...string) (*Bucket, *amazon) {
	configure(t, "[default]\n"+staticKeys+config, variables...)
	a := &amazon{region: region}
	server := httptest.NewServer(a)
	t.Cleanup(server.Close)
	a.local = &url.URL{Scheme: "http", Host: server.Listener.Addr().String()}
	b, err := openThrough("s3://backups", func(next http.RoundTripper) http.RoundTripper { a.next = next; return a })
	require.NoError(t, err)
	return b, a
}

func (a *amazon) RoundTrip(r *http.Request) (*http.Response, error) {
	a.mu.Lock()
	a.hosts = append(a.hosts, r.URL.Host)
	a.mu.Unlock()
	r = r.Clone(r.Context())
	r.Host = r.URL.Host
	r.URL.Scheme = a.local.Scheme
	r.URL.Host = a.local.Host
	return a.next.RoundTrip(r)
}

func (a *amazon) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("X-Amz-Bucket-Region", a.region)
	switch {
	case r.URL.Query().Has("location"):
		fmt.Fprintf(w, "<LocationConstraint>%s</LocationConstraint>", a.region)
	case !strings.Contains(r.Host, a.region):
		http.Error(w, "<Error><Code>PermanentRedirect</Code></Error>", http.StatusMovedPermanently)
	case !strings.Contains(r.Header.Get("Authorization"), "/"+a.region+"/"):
		http.Error(w, "<Error><Code>AuthorizationHeaderMalformed</Code></Error>", http.StatusBadRequest)
	default:
		succeed(w, r)
	}
}

// called returns the hosts of the requests since the last call, without the bucket's name and immediate repetitions.
func (a *amazon) called() (hosts []string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, host := range slices.Compact(a.hosts) {
		hosts = append(hosts, strings.TrimPrefix(host, "backups."))
	}
	a.hosts = nil
	return hosts
}

// TestAmazonHosts: private DNS and lists of allowed hosts cover only the names that the AWS CLI calls.
func TestAmazonHosts(t *testing.T) {
	const (
		region = "AWS_REGION=eu-west-1"
		plain  = "s3.eu-west-1.amazonaws.com"
		dual   = "s3.dualstack.eu-west-1.amazonaws.com"
	)
	for name, c := range map[string]struct{ settings, want []string }{
		"region":                 {[]string{"", region}, []string{plain}},
		"region of the profile":  {[]string{"region = eu-west-1"}, []string{plain}},
		"no region":              {[]string{""}, []string{"s3.amazonaws.com", plain}},
		"endpoint":               {[]string{"", "AWS_ENDPOINT_URL=https://" + plain}, []string{plain}},
		"endpoint, other region": {[]string{"", "AWS_ENDPOINT_URL=https://" + plain, "AWS_REGION=us-east-2"}, []string{plain}},
		"dual-stack endpoint":    {[]string{"", "AWS_ENDPOINT_URL=https://" + dual}, []string{dual}},
		"dual-stack variable":    {[]string{"", region, "AWS_USE_DUALSTACK_ENDPOINT=true"}, []string{dual}},
		"dual-stack profile":     {[]string{"use_dualstack_endpoint = true", region}, []string{dual}},
		"dual-stack under s3":    {[]string{"s3 =\n  use_dualstack_endpoint = true", region}, []string{dual}},
		"dual-stack turned off":  {[]string{"use_dualstack_endpoint = true", region, "AWS_USE_DUALSTACK_ENDPOINT=false"}, []string{plain}},
	} {
		t.Run(name, func(t *testing.T) {
			b, a := openAtAmazon(t, "eu-west-1", c.settings[0], c.settings[1:]...)
			require.NoError(t, b.Put(t.Context(), "a", []byte("x")))
			require.Equal(t, c.want, a.called())
		})
	}
}

// TestBucketInAnotherRegion: EKS sets AWS_REGION to the region of the pod, and backups often go to a second one.
func TestBucketInAnotherRegion(t *testing.T) {
	for name, operation := range map[string]func(*Bucket) error{
		"Put":    func(b *Bucket) error { return b.Put(t.Context(), "a", []byte("x")) },
		"PutNew": func(b *Bucket) error { return b.PutNew(t.Context(), "a", []byte("x")) },
		"Get":    func(b *Bucket) error { _, err := b.Get(t.Context(), "a", 100); return err },
		"List":   func(b *Bucket) error { _, err := b.List(t.Context(), ""); return err },
		"Remove": func(b *Bucket) error { return b.Remove(t.Context(), []string{"a"}) },
	} {
		t.Run(name, func(t *testing.T) {
			b, a := openAtAmazon(t, "eu-west-1", "", "AWS_REGION=us-east-2")
			require.NoError(t, operation(b))
			require.Equal(t, []string{"s3.us-east-2.amazonaws.com", "s3.eu-west-1.amazonaws.com"}, a.called())
			require.NoError(t, operation(b))
			require.Equal(t, []string{"s3.eu-west-1.amazonaws.com"}, a.called())
		})
	}
}

// TestRegionOutOfReach: an interface endpoint serves only its own region, and minio-go has no host for a new region.
func TestRegionOutOfReach(t *testing.T) {
	b, _ := openAtAmazon(t, "eu-west-1", "", "AWS_ENDPOINT_URL=https://bucket.vpce-1.s3.us-east-2.vpce.amazonaws.com")
	require.ErrorContains(t, b.Put(t.Context(), "a", nil), "the bucket backups is in the region eu-west-1")
	b, _ = openAtAmazon(t, "xx-north-1", "", "AWS_REGION=us-east-2")
	require.ErrorContains(t, b.Put(t.Context(), "a", nil), "the bucket backups is in the region xx-north-1")
}
