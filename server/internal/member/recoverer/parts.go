package recoverer

import (
	"context"
	"errors"
	"io"
	"slices"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/protocol/message"
)

// A survey describes a store at one moment, so it can't be asked for page by page. It travels as a stream of parts.

// SendSurvey sends a survey in parts.
func SendSurvey(s *locuspb.SurveyStoreResponse, send func(*locuspb.SurveyPart) error) error {
	data, err := proto.Marshal(s)
	if err != nil {
		return err
	}
	for part := range slices.Chunk(data, message.PageBytes) {
		if err := send(&locuspb.SurveyPart{Data: part}); err != nil {
			return err
		}
	}
	return nil
}

// FetchSurvey asks a node for its survey. A node of an earlier release sends it in one message.
func FetchSurvey(ctx context.Context, c locuspb.NodeClient) (*locuspb.SurveyStoreResponse, error) {
	var data []byte
	stream, err := c.SurveyStoreInParts(ctx, &locuspb.SurveyStoreRequest{})
	for err == nil {
		var part *locuspb.SurveyPart
		part, err = stream.Recv()
		data = append(data, part.GetData()...)
	}
	switch {
	case status.Code(err) == codes.Unimplemented:
		return c.SurveyStore(ctx, &locuspb.SurveyStoreRequest{})
	case !errors.Is(err, io.EOF):
		return nil, err
	}
	s := &locuspb.SurveyStoreResponse{}
	return s, proto.Unmarshal(data, s)
}
