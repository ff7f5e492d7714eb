version: v2
plugins:
  - local: ["go", "run", "google.golang.org/protobuf/cmd/protoc-gen-go@v1.36.12"]
    out: locuspb
    opt: ["module=github.com/locuskv/locus/api/locuspb"]
  - local: ["go", "run", "google.golang.org/grpc/cmd/protoc-gen-go-grpc@v1.6.2"]
    out: locuspb
    opt: ["module=github.com/locuskv/locus/api/locuspb"]
  - local: ["go", "run", "github.com/planetscale/vtprotobuf/cmd/protoc-gen-go-vtproto@v0.6.1"]
    out: locuspb
    opt: ["module=github.com/locuskv/locus/api/locuspb", "features=marshal+unmarshal+size"]
    # What api/codec.go uses, with all that is in it.
    types:
      - locus.v1.BatchRequest
      - locus.v1.BatchResponse
      - locus.v1.RaftFrame
      # buf skips a file unless one of its types is named.
      - locus.v1.ChangesRequest
      - locus.v1.Txn
      - locus.v1.Message
      - locus.v1.Task
      - locus.v1.Span
