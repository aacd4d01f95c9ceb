# One tenant lets another see its news and ask it questions.
apiVersion: weir.dev/v1
kind: Account
metadata:
  name: press
spec:
  exports:
  - subject: news.>
  - subject: ask
    type: Service
---
apiVersion: weir.dev/v1
kind: Account
metadata:
  name: reader
spec:
  imports:
  - accountRef:
      name: press
    subject: news.>
    localSubject: from.press.>
  - accountRef:
      name: press
    subject: ask
    type: Service
---
apiVersion: weir.dev/v1
kind: User
metadata:
  name: editor
spec:
  accountRef:
    name: press
---
apiVersion: weir.dev/v1
kind: User
metadata:
  name: subscriber
spec:
  accountRef:
    name: reader
