// Package rangerun runs range functions, map functions and the first stage of pipelines on the local replica of
// one range. Runner reads a bounded part for each request, and returns the key at which to resume. Package gateway
// combines the parts; Keyring holds the keys that protect its continuation tokens.
package rangerun
