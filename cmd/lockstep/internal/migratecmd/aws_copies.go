package migratecmd

import (
	"context"
	"fmt"
	"strings"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/kms"
)

// A key is created together with a tag that has the ARN of its original. That is all the state of a migration, so there is no file to lose.
const awsTag = "lockstep:migrated-from"

// How far a copy is. The stage follows the ARN in the tag, after a blank.
const (
	awsCreated         = "unfinished"
	awsCreatedDisabled = "unfinished-disabled" // the original was disabled then. That it is disabled later must not stop the copy
	awsNeedsAliases    = "needs-aliases"       // it may be in use: its grants and state are left alone
	awsFinished        = ""
)

func awsTagValue(original, stage string) string { return strings.TrimSpace(original + " " + stage) }

// awsCopy is the key here that stands for one at AWS.
type awsCopy struct {
	arn   string // "" if there is none
	stage string
}

// awsCopies has the copies in one region, by the ARN at AWS.
type awsCopies map[string][]awsCopy

func findAWSCopies(ctx context.Context, c *client.Client) (awsCopies, error) {
	copies := awsCopies{}
	for r := (&kms.GetResourcesRequest{ResourcesPerPage: 100, TagFilters: []kms.TagFilter{{Key: awsTag}}}); ; {
		page, err := c.GetResources(ctx, r)
		if err != nil {
			return nil, err
		}
		for _, key := range page.ResourceTagMappingList {
			for _, tag := range key.Tags {
				if original, stage, _ := strings.Cut(tag.Value, " "); tag.Key == awsTag {
					copies[original] = append(copies[original], awsCopy{key.ResourceARN, stage})
				}
			}
		}
		if r.PaginationToken = page.PaginationToken; r.PaginationToken == "" {
			return copies, nil
		}
	}
}

func (c awsCopies) of(original string) (awsCopy, error) {
	switch found := c[original]; len(found) {
	case 0:
		return awsCopy{}, nil
	case 1:
		return found[0], nil
	default:
		return awsCopy{}, fmt.Errorf("both %s and %s claim to come from %s: remove the tag %s from the wrong one", found[0].arn, found[1].arn, original, awsTag)
	}
}
