"""CloudTrail's LookupEvents, by every attribute, by time and in pages."""

import datetime
import json
import uuid

from botocore.exceptions import ClientError

from recorder import Tour, check

tour = Tour()
kms, iam, trail = tour.client("kms"), tour.client("iam"), tour.client("cloudtrail")


def by(key, value):
    return [{"AttributeKey": key, "AttributeValue": value}]


def find(key, value, client=trail, **arguments):
    pages = client.get_paginator("lookup_events").paginate(LookupAttributes=by(key, value), **arguments)
    return [event for page in pages for event in page["Events"]]


def refused(code, call, **arguments):
    try:
        check(False, arguments, "was answered", call(**arguments))
    except ClientError as e:
        check(e.response["Error"]["Code"] == code and e.response["Error"]["Message"], arguments, e.response)


def client_of(service, credential):
    return tour.client(service, aws_access_key_id=credential["AccessKeyId"],
                       aws_secret_access_key=credential["SecretAccessKey"],
                       aws_session_token=credential.get("SessionToken"))


def callers():
    name = uuid.uuid4().hex
    user = iam.create_user(UserName=name)["User"]
    credential = iam.create_access_key(UserName=name)["AccessKey"]
    trust = {"Version": "2012-10-17",
             "Statement": [{"Effect": "Allow", "Principal": {"AWS": user["Arn"]}, "Action": "sts:AssumeRole"}]}
    role = iam.create_role(RoleName=name, AssumeRolePolicyDocument=json.dumps(trust))["Role"]
    session = client_of("sts", credential).assume_role(RoleArn=role["Arn"], RoleSessionName="s" + name)
    refused("AccessDeniedException", client_of("cloudtrail", session["Credentials"]).lookup_events)
    for key, value, want in (("Username", name, ["AssumeRole"]), ("Username", "s" + name, ["LookupEvents"]),
                             ("AccessKeyId", credential["AccessKeyId"], ["AssumeRole"]),
                             ("AccessKeyId", user["Arn"], [])):
        check([e["EventName"] for e in find(key, value)] == want, key, value, find(key, value))
    for key, value in (("EventSource", "iam.amazonaws.com"), ("ReadOnly", "false"), ("ReadOnly", "true"),
                       ("EventName", "CreateRole"), ("Username", "root")):
        check({e[key] for e in find(key, value)} == {value}, key, value)
    roles = find("ResourceType", "AWS::IAM::Role")
    check({e["EventName"] for e in roles} == {"CreateRole", "AssumeRole"}, roles)


def pages_and_times():
    key = kms.create_key()["KeyMetadata"]
    sent = [kms.encrypt(KeyId=key["Arn"], Plaintext=b"x")["ResponseMetadata"]["RequestId"] for _ in range(55)]
    events = find("ResourceName", key["Arn"])
    records = [json.loads(e["CloudTrailEvent"]) for e in events[:-1]]
    check(sorted(r["requestID"] for r in records) == sorted(sent), "each call once", events)
    # Calls that reach different nodes within one millisecond have the same time, and can come in either order.
    time_of = {r["requestID"]: r["eventTime"] for r in records}
    check([r["eventTime"] for r in records] == [time_of[i] for i in reversed(sent)], "newest first", events)
    check(find("ResourceName", key["KeyId"], PaginationConfig={"PageSize": 7}) == events, "by id, in pages of 7")
    check(find("ResourceName", key["Arn"], tour.client("cloudtrail", "eu-west-1")) == [], "in another region")
    check(find("ResourceName", key["Arn"], EventCategory="insight") == [], "insights")

    last, second = events[0], datetime.timedelta(seconds=1)
    at = last["EventTime"]
    check(last["Resources"] == [{"ResourceType": "AWS::KMS::Key", "ResourceName": key["Arn"]}], last)
    check(find("EventId", last["EventId"], StartTime=at, EndTime=at) == [last], "both ends are included")
    for times in ({"StartTime": at + second}, {"EndTime": at - second}, {"EndTime": 0}):
        check(find("EventId", last["EventId"], **times) == [], times)

    page = trail.lookup_events()
    check(len(page["Events"]) == 50, "a page has", len(page["Events"]))
    refused("InvalidNextTokenException", trail.lookup_events, NextToken=page["NextToken"], StartTime=at)
    refused("InvalidNextTokenException", trail.lookup_events, NextToken="x")
    refused("InvalidTimeRangeException", trail.lookup_events, StartTime=at, EndTime=at - second)
    refused("InvalidMaxResultsException", trail.lookup_events, MaxResults=51)
    refused("InvalidLookupAttributesException", trail.lookup_events, LookupAttributes=by("Colour", "red"))


if __name__ == "__main__":
    callers()
    pages_and_times()
