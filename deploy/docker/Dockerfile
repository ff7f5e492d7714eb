# From the root of the repository: docker build -f deploy/docker/Dockerfile -t locus .
FROM golang:1.26 AS build
WORKDIR /src
COPY . .
# Stack traces and profiles need neither the symbol table nor DWARF, which are a quarter of the binary.
RUN CGO_ENABLED=0 go build -ldflags='-s -w' -o /locus ./cmd/locus

# The shell and wget of Alpine are for scripts and health checks.
FROM alpine:3.22
COPY --from=build /locus /usr/local/bin/locus
RUN adduser -D -u 7400 locus && install -d -o locus /data /certs
USER 7400
VOLUME ["/data", "/certs"]
EXPOSE 7400
# A node needs certificates, or the flags --insecure --expose: see ../README.md.
ENTRYPOINT ["locus"]
CMD ["start", "--data", "/data"]
