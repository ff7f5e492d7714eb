# "make image" builds this file, and passes the exact version of the checkout. The default is for docker compose.
ARG VERSION=0.4.0-dev

FROM golang:1.27.5 AS build
WORKDIR /src
COPY . .
RUN mkdir /out && deploy/packages/notices >/out/THIRD-PARTY-NOTICES
ARG VERSION
# Stack traces and profiles need neither the symbol table nor DWARF, which are a quarter of the binary.
RUN CGO_ENABLED=0 go build -ldflags="-s -w -X main.release=$VERSION" -o /out/locus ./cmd/locus

# The shell and wget of Alpine are for scripts and health checks.
FROM alpine:3.22
ARG VERSION
LABEL org.opencontainers.image.title=Locus org.opencontainers.image.version=$VERSION
COPY --from=build /out/locus /usr/local/bin/locus
COPY --from=build /src/LICENSE /out/THIRD-PARTY-NOTICES /usr/share/doc/locus/
RUN adduser -D -u 7400 locus && install -d -o locus /data /certs
USER 7400
VOLUME ["/data", "/certs"]
EXPOSE 7400
# A node needs certificates, or the flags --insecure --expose: see ../README.md.
ENTRYPOINT ["locus"]
CMD ["start", "--data", "/data"]
