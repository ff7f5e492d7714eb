package s3

import (
	"cmp"
	"errors"
	"fmt"
	"net/url"
	"os"
	"strings"
	"unicode/utf8"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/minio/minio-go/v7/pkg/s3utils"
)

// Scheme begins the names of repositories in buckets: s3://bucket/folder.
const Scheme = "s3://"

// amazon is the server that is used if the environment names none.
const amazon = "https://s3.amazonaws.com"

// Open returns the folder of a bucket. It does no I/O, except to read the files that have credentials.
func Open(name string) (*Bucket, error) {
	bucket, folder, err := parse(name)
	if err != nil {
		return nil, err
	}
	server := cmp.Or(os.Getenv("AWS_ENDPOINT_URL_S3"), os.Getenv("AWS_ENDPOINT_URL"), amazon)
	at, err := url.Parse(server)
	if err != nil || at.Host == "" || at.User != nil || strings.Trim(at.Path, "/") != "" || at.Scheme != "http" && at.Scheme != "https" {
		return nil, errors.New("AWS_ENDPOINT_URL is not the address of a server, such as https://s3.example.com or http://127.0.0.1:9000")
	}
	keys, err := findCredentials()
	if err != nil {
		return nil, err
	}
	client, err := minio.New(at.Host, &minio.Options{
		Creds: keys, Secure: at.Scheme == "https", Region: cmp.Or(os.Getenv("AWS_REGION"), os.Getenv("AWS_DEFAULT_REGION")),
	})
	if err != nil {
		return nil, fmt.Errorf("the server %s: %w", at.Host, err)
	}
	return &Bucket{client: client, at: at.Host, name: bucket, prefix: folder}, nil
}

// parse splits the name of a repository. Its errors don't repeat the name, because it may have a password in it.
func parse(name string) (bucket, folder string, err error) {
	bucket, folder, _ = strings.Cut(strings.TrimPrefix(name, Scheme), "/")
	if strings.ContainsAny(bucket, "@:") {
		return "", "", errors.New("a repository is s3://BUCKET/FOLDER, without credentials or a port: set those " +
			"in AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and AWS_ENDPOINT_URL")
	}
	if err := s3utils.CheckValidBucketNameStrict(bucket); err != nil {
		return "", "", fmt.Errorf("%q is an invalid bucket name (a repository is s3://BUCKET/FOLDER): %w", bucket, err)
	}
	folder = strings.Trim(folder, "/")
	if folder == "" {
		return bucket, "", nil
	}
	for part := range strings.SplitSeq(folder, "/") {
		if part == "" || part == "." || part == ".." || !utf8.ValidString(part) {
			return "", "", fmt.Errorf("%q is an invalid folder name", folder)
		}
	}
	return bucket, folder + "/", nil
}

// findCredentials returns the credentials of the environment or, if it has none, of the user's files.
func findCredentials() (*credentials.Credentials, error) {
	id, secret := os.Getenv("AWS_ACCESS_KEY_ID"), os.Getenv("AWS_SECRET_ACCESS_KEY")
	if (id == "") != (secret == "") {
		return nil, errors.New("AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY must both be set")
	}
	if id != "" {
		return credentials.NewEnvAWS(), nil
	}
	file := credentials.NewFileAWSCredentials("", "")
	if found, err := file.GetWithContext(nil); err != nil || found.AccessKeyID == "" {
		return nil, errors.New("there are no credentials for the bucket: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or AWS_PROFILE")
	}
	return file, nil
}
