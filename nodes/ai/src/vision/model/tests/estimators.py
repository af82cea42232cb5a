"""Exports models of scikit-learn into a folder, and prints what onnxruntime makes of some rows, as JSON.

usage: estimators.py FOLDER
"""

import json
import sys
import warnings
from pathlib import Path

import numpy as np
import onnxruntime
import pandas as pd
from skl2onnx import to_onnx
from sklearn import (
    cluster,
    compose,
    datasets,
    decomposition,
    ensemble,
    feature_selection,
    impute,
    linear_model,
    naive_bayes,
    neural_network,
    preprocessing,
    svm,
    tree,
)
from sklearn.pipeline import make_pipeline

ROWS, KINDS = datasets.load_iris(return_X_y=True)
ROWS = ROWS.astype("float32")
NAMES = np.array(["setosa", "versicolor", "virginica"])[KINDS]
AMOUNTS = ROWS[:, 0] * 2 + KINDS
GAPS = np.where(np.arange(ROWS.size).reshape(ROWS.shape) % 9 == 0, np.float32("nan"), ROWS)
FRAME = pd.DataFrame(ROWS[:, :2], columns=["length", "width"]).assign(name=NAMES, line=KINDS * 10)


def classifiers():
    voters = [("linear", linear_model.LogisticRegression()), ("tree", tree.DecisionTreeClassifier())]
    return [
        linear_model.LogisticRegression(),
        linear_model.RidgeClassifier(),
        linear_model.SGDClassifier(),
        svm.LinearSVC(),
        svm.SVC(),
        tree.DecisionTreeClassifier(),
        ensemble.RandomForestClassifier(7),
        ensemble.GradientBoostingClassifier(n_estimators=3),
        ensemble.HistGradientBoostingClassifier(max_iter=3),
        ensemble.AdaBoostClassifier(n_estimators=3),
        ensemble.BaggingClassifier(n_estimators=3),
        ensemble.VotingClassifier(voters, voting="soft", flatten_transform=False),
        neural_network.MLPClassifier((4,), max_iter=20),
        naive_bayes.GaussianNB(),
    ]


def regressors():
    return [
        linear_model.LinearRegression(),
        svm.SVR(kernel="poly"),
        tree.DecisionTreeRegressor(),
        ensemble.RandomForestRegressor(3),
        ensemble.GradientBoostingRegressor(n_estimators=3),
        ensemble.HistGradientBoostingRegressor(max_iter=3),
        ensemble.AdaBoostRegressor(n_estimators=3),
        make_pipeline(preprocessing.PolynomialFeatures(), linear_model.Ridge()),
    ]


def unsupervised():
    return [
        ensemble.IsolationForest(n_estimators=3),
        svm.OneClassSVM(),
        cluster.KMeans(3),
        decomposition.PCA(2),
        preprocessing.StandardScaler(),
        preprocessing.MinMaxScaler(),
        preprocessing.RobustScaler(),
        preprocessing.Normalizer(),
        preprocessing.Binarizer(threshold=3.0),
    ]


def with_columns(encoder, model):
    steps = [
        ("numbers", preprocessing.StandardScaler(), ["length", "width"]),
        ("categories", encoder, ["name", "line"]),
    ]
    return make_pipeline(compose.ColumnTransformer(steps), model)


def cases():
    """Yields a model with its rows and its targets."""
    for targets in KINDS, KINDS == 1, NAMES:
        yield from ((model, ROWS, targets * 1 if targets.dtype == bool else targets) for model in classifiers())
    yield from ((model, ROWS, AMOUNTS) for model in regressors())
    yield from ((model, ROWS, None) for model in unsupervised())

    yield linear_model.Ridge(), ROWS, np.c_[AMOUNTS, KINDS]
    yield ensemble.RandomForestRegressor(3), ROWS, np.c_[AMOUNTS, KINDS]
    yield linear_model.LinearRegression(), ROWS.astype("float64"), AMOUNTS
    yield ensemble.RandomForestClassifier(3), ROWS.astype("float64"), KINDS
    yield ensemble.HistGradientBoostingRegressor(max_iter=3), GAPS, AMOUNTS

    steps = impute.SimpleImputer(), preprocessing.StandardScaler(), feature_selection.SelectKBest(k=2)
    yield make_pipeline(*steps, ensemble.RandomForestClassifier(3)), GAPS, KINDS
    yield with_columns(preprocessing.OneHotEncoder(), linear_model.Ridge()), FRAME, AMOUNTS
    yield with_columns(preprocessing.OrdinalEncoder(), tree.DecisionTreeClassifier()), FRAME, NAMES


def export(model, rows):
    # skl2onnx demands this version for an isolation forest.
    opset = {"": 17, "ai.onnx.ml": 3} if isinstance(model, ensemble.IsolationForest) else None
    return to_onnx(model, rows[:1], target_opset=opset).SerializeToString()


def main(folder):
    warnings.simplefilter("ignore")
    onnxruntime.set_default_logger_severity(3)
    np.random.seed(1)
    results = []
    for number, (model, rows, targets) in enumerate(cases()):
        path = folder / f"{number}.onnx"
        path.write_bytes(export(model.fit(rows, targets), rows))

        if rows is FRAME:
            given = FRAME[::7].to_dict("records")
            feed = {name: FRAME[::7][[name]].to_numpy() for name in FRAME}
        else:
            feed = {"X": rows[::7] * rows.dtype.type(1.01)}
            given = np.where(np.isnan(feed["X"]), None, feed["X"].astype("float64")).tolist()

        session = onnxruntime.InferenceSession(path)
        outputs = zip(session.get_outputs(), session.run(None, feed))
        expected = {output.name: value if isinstance(value, list) else value.tolist() for output, value in outputs}
        results.append({"name": f"{number} {model!r:.60}", "path": str(path), "input": given, "expected": expected})
    print(json.dumps(results))


if __name__ == "__main__":
    main(Path(sys.argv[1]))
