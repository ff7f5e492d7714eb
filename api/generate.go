package api

//go:generate go run github.com/bufbuild/buf/cmd/buf@v1.76.0 generate
