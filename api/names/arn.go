package names

import awsarn "github.com/aws/aws-sdk-go-v2/aws/arn"

// SplitARN returns the parts of an ARN. It takes any other text for a resource.
func SplitARN(arn string) awsarn.ARN {
	parts, err := awsarn.Parse(arn)
	if err != nil {
		parts.Resource = arn
	}
	return parts
}
