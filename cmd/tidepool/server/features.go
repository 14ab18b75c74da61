package server

import (
	"context"
	"net/http"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/internal/newimages"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/internal/recalls"
	"github.com/tidepool-oci/tidepool/proxy/admin"
)

// The documents of features that are packages of their own.
type (
	// Recalled is the answer of POST /api/v1/recall.
	Recalled      = recalls.Recalled
	RecalledImage = recalls.RecalledImage
	// Recalls is the document GET /api/v1/recalls.
	Recalls = recalls.Document
	Recall  = recalls.Recall
	// RecallPulls is the answer of POST /api/v1/pulls.
	RecallPulls = recalls.Pulls
	MemberPulls = recalls.MemberPulls
	RecallPull  = recalls.Pull

	// Admitted is the answer of POST /api/v1/admit.
	Admitted     = newimages.Admitted
	WaitingImage = newimages.WaitingImage
)

// features are those that are packages of their own, with their state and what they answer to other members.
type features struct {
	recalls   *recalls.Service
	newImages *newimages.Service
}

func (r *Server) openFeatures() features {
	return features{
		recalls: recalls.New(recalls.Options{Store: r.store, Lists: r.lists, Bucket: r.bucket, Dir: r.cfg.Data, Now: r.environment.Now,
			Schema: Schema, AuditLog: r.auditFile}),
		newImages: newimages.New(newimages.Options{Store: r.store, Lists: r.lists, Bucket: r.bucket, Schema: Schema,
			HasRules: func() bool { return r.live.Load().admitRule != nil }, PassOn: r.cluster.passToOwner}),
	}
}

// answerMembers adds the routes for other members' questions.
func (f features) answerMembers(mux *http.ServeMux) {
	f.recalls.AnswerMembers(mux)
	f.newImages.AnswerMembers(mux)
}

// answerOperators adds the orders and documents to the admin API.
func (f features) answerOperators(h admin.Handler, find, findImported recalls.Find) admin.Handler {
	h.Recalls = func() any { return f.recalls.List() }
	h.Recall = func(ctx context.Context, o admin.RecallOrder) (any, error) {
		return f.recalls.Order(ctx, o, operatorOf(ctx), findImported)
	}
	h.Pulls = func(ctx context.Context, o admin.PullsOrder) (any, error) { return f.recalls.Pulls(ctx, o) }
	h.Admit = func(ctx context.Context, o admin.AdmitOrder) (any, error) {
		_, places, err := find(o.Image)
		if err != nil {
			return nil, err
		}
		return f.newImages.Order(ctx, o, operatorOf(ctx), places[0])
	}
	return h
}
