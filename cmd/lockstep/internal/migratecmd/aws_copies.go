package migratecmd

import (
	"context"
	"fmt"
	"strings"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/kms"
)

// A key is created together with a tag that has the ARN of its original. That is all the state of a migration, so there is no file to lose.
const (
	awsTag        = "lockstep:migrated-from"
	awsUnfinished = " unfinished" // after the ARN, until all that belongs to the key is here
)

// awsCopy is the key here that stands for one at AWS.
type awsCopy struct {
	arn      string // "" if there is none
	finished bool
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
				if original, unfinished := strings.CutSuffix(tag.Value, awsUnfinished); tag.Key == awsTag {
					copies[original] = append(copies[original], awsCopy{key.ResourceARN, !unfinished})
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
