// Package accesspb is the generated code of the service that initializes a cluster and forwards connections to its members.
package accesspb
